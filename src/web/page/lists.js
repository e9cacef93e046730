// Lists: partitions furthest behind, rebalances, members, actors, errors.

import { lagCauseOf } from './bottlenecks.js';
import { drawDiagram, duration, inOrder, shownName } from './diagram.js';
import { ageOf, byId, bytes, chip, clock, count, counted, el, isSeen, keep, lagOf, linkTo, rateOf, reasons, short, span, text, trend } from './dom.js';
import { now } from './live.js';
import { RECORDS, readers, settingsOf } from './share.js';

const MOST_LAGGARDS = 10;
const MOST_ENTRIES = 40;
let view = null;

export function startLists(draw) {
  byId('when-form').addEventListener('submit', event => {
    event.preventDefault();
    byId('timeline').querySelector('li')?.focus();
  });
  byId('when').addEventListener('input', draw);
}

export function drawLists(now) {
  view = now;
  byId('share-settings').hidden = !view.group.has('share');
  if (view.group.has('share')) drawLocks();
  else drawLaggards();
  drawTimeline();
  drawMembers(now);
  drawActors();
  drawErrors();
}

/** A table whose cells carry their column's name, for narrow screens; `cells(row)` are elements or words. */
function table(parent, caption, columns, rows, key, cells, empty) {
  let shown = parent.querySelector('table');
  if (!rows.length) return parent.replaceChildren(el('p', { class: 'quiet' }, empty));
  if (shown?.caption.textContent !== caption) {
    const head = el('tr', {}, columns.map(([name, is]) => el('th', { scope: 'col', class: is }, name)));
    shown = el('table', {}, el('caption', { class: 'unseen' }, caption), el('thead', {}, head), el('tbody'));
    parent.replaceChildren(shown);
  }
  const make = () => el('tr', {}, columns.map(([name, is]) => el('td', { 'data-name': name, class: is })));
  keep(shown.tBodies[0], rows, key, make, (row, item) => {
    cells(item).forEach((cell, index) => fill(row.children[index], cell));
  });
}

/** Fills a cell with text, or with `{like, make}`: an element that is rebuilt only when `like` changes. */
function fill(cell, value) {
  if (typeof value === 'string') return text(cell, value);
  if (cell.like === value.like) return;
  cell.like = value.like;
  cell.replaceChildren(...[value.make()].flat());
}

const owner = id => ({ like: `${id} ${view.marks.get(id)}`, make: () => (id ? [chip(view.marks.get(id), id), el('span', { class: 'name' }, id)] : 'none') });

const link = ({ topic, number }) => ({ like: '', make: () => el('a', { href: linkTo({ topic, number }) }, `${topic} ${number}`) });

/** Draws the settings of a share group and its partitions, those furthest behind first. */
function drawLocks() {
  const rows = view.partitions.toSorted((a, b) => (b.it.get('lag') ?? 0) - (a.it.get('lag') ?? 0)).slice(0, MOST_ENTRIES);
  const cut = rows.length < view.partitions.length ? ` Only the ${rows.length} partitions furthest behind are listed.` : '';
  text(byId('share-settings'), `${settingsOf(view.group.get('share'))}. Locks and deliveries are those of this process${view.group.has('peers') ? ' and its peers' : ''}.${cut}`);
  const columns = [['Partition'], ['Members', 'number'], ['Group lag', 'number'], ...RECORDS.map(([title]) => [title, 'number'])];
  table(byId('laggards'), 'Records and locks', columns, rows, of => `${of.topic}/${of.number}`,
    of => [link(of), count(readers(of.it).length), lagOf(of.it), ...RECORDS.map(([, name]) => count(of.it.get('share').get(name)))],
    'No partition is assigned.');
}

function drawLaggards() {
  const worst = view.partitions.filter(of => of.it.get('lag') > 0 && !of.it.has('due')).sort((a, b) => b.it.get('lag') - a.it.get('lag')).slice(0, MOST_LAGGARDS);
  const most = Math.max(1, worst[0]?.it.get('lag') ?? 1);
  const bar = lag => ({ like: lag / most, make: () => el('span', { class: 'bar', 'aria-hidden': 'true' }, el('span', { '--part': lag / most })) });
  const moves = (each, lag) => {
    const { is, sign, words } = trend(each);
    const few = lag < 100 && is === 'growing';
    return { like: words + few, make: () => el('span', { 'data-is': few ? 'steady' : is, class: 'trend' }, sign ? el('span', { 'aria-hidden': 'true' }, sign) : '', words || 'not known yet') };
  };
  table(byId('laggards'), 'Partitions furthest behind', [['Partition'], ['Lag', 'number'], ['', 'wide'], ['Trend'], ['Rate', 'number'], ['Cause'], ['Age'], ['Owner']], worst,
    of => `${of.topic}/${of.number}`, of => [link(of), lagOf(of.it), bar(of.it.get('lag')), moves(of.it.get('trend'), of.it.get('lag')), rateOf(of.it), lagCauseOf(of.it), ageOf([of.it]), owner(of.it.get('member'))],
    withoutLaggards());
}

/** What can be said if no partition is known to have lag. */
function withoutLaggards() {
  const unknown = view.partitions.filter(of => !of.it.has('lag')).length;

  if (view.isStale || view.group.get('health') === 'silent' || unknown === view.partitions.length) return 'The lag is unknown.';
  return unknown ? `The lag of ${counted(unknown, 'partition')} is unknown, and the rest have none.` : 'No partition is behind.';
}

/** Draws local rebalances together with the joins and departures that explain them. */
function drawTimeline() {
  const wanted = byId('when').value.trim().toLowerCase();
  const entry = (key, it) => (it.has('came')
    ? { key: `m ${key}`, it, is: it.get('came') ? 'came' : 'went', why: `${it.get('member')} ${it.get('came') ? 'joined' : 'left'}`, tag: '', did: '' }
    : { key, it, is: it.get('outcome').replaceAll('_', '-'), why: reasons(it) || 'unknown reason', tag: it.get('outcome').replaceAll('_', ' '), did: did(it) });
  const all = [...view.group.get('rebalances'), ...view.group.get('changes')].map(([key, it]) => entry(key, it));
  all.sort((a, b) => b.it.get('at') - a.it.get('at') || (a.key < b.key ? 1 : -1));
  const words = ({ it, why, tag, did }) => `${clock(it.get('at'))} ${why} ${tag} ${did} ${it.get('reasons')?.join(' ') ?? ''}`.toLowerCase();
  const found = all.filter(of => !wanted || words(of).includes(wanted));
  const make = () => el('li', { tabindex: '-1' }, el('time'), el('div', { class: 'what' }, el('p', { class: 'why' }), el('p', { class: 'did quiet' }), el('p', { class: 'error' })));
  keep(byId('timeline'), found.slice(0, MOST_ENTRIES), of => of.key, make, (child, of) => {
    const mark = view.marks.get(of.it.get('member'));
    const like = words(of) + mark;
    if (child.like === like) return;
    child.like = like;
    const [time, what] = child.children;
    child.dataset.is = of.is;
    text(time, clock(of.it.get('at')));
    time.setAttribute('datetime', new Date(of.it.get('at')).toISOString());
    what.children[0].replaceChildren(chip(mark, of.it.get('member')), el('strong', {}, of.why), of.tag ? el('span', { class: 'tag' }, of.tag) : '');
    text(what.children[1], of.did);
    text(what.children[2], of.it.get('error') ?? '');
  });
  note('timeline', found.length ? '' : all.length ? `No entry matches “${wanted}”.` : 'None yet.');
}

function did(it) {
  const parts = ['kept', 'claimed', 'released', 'moved'].filter(name => it.get(name)).map(name => `${name} ${count(it.get(name))}`);
  const waited = it.get('waited');
  if (waited.length) parts.push(`waited for ${waited.slice(0, 3).join('; ')}${waited.length > 3 ? ` and ${waited.length - 3} more` : ''}`);
  return `${it.get('member')} took ${it.get('took')} ms${parts.length ? ': ' : ''}${parts.join(', ')}`;
}

/** Shows a placeholder after an empty list, or removes it if `words` is empty. */
export function note(id, words) {
  const list = byId(id);
  let said = list.nextElementSibling?.matches('.none') ? list.nextElementSibling : null;
  if (!words) return said?.remove();
  if (!said) list.after(said = el('p', { class: 'none quiet' }));
  text(said, words);
}

export function drawMembers(now) {
  view = now;
  if (view.group.has('share')) return drawShareMembers();
  const owned = Map.groupBy(view.partitions, of => of.it.get('member'));
  // members at risk of losing their session come first
  const left = of => of.member.get('session')?.get('lease') ?? Infinity;
  const rows = [...view.members].sort((a, b) => Number(isWell(a)) - Number(isWell(b)) || left(a) - left(b) || a.mark - b.mark);
  table(byId('member-table'), 'Members', [['Member'], ['Health'], ['Session'], ['Partitions', 'number'], ['Lag', 'number'], ['Records/s', 'number'], ['Details']], rows, of => of.id,
    of => [owner(of.id), health(of), view.group.has('groupless') ? 'without a group' : session(of), count(owned.get(of.id)?.length ?? 0), lag(of, owned.get(of.id) ?? []), rate(of), about(of)],
    'No members are known.');
}

function drawShareMembers() {
  const assigned = Map.groupBy(view.partitions.flatMap(of => readers(of.it)), id => id);
  table(byId('member-table'), 'Members of the share group', [['Member'], ['Health'], ['Session'], ['Partitions', 'number'], ['Records/s', 'number'], ['Details']], view.members, of => of.id,
    of => [owner(of.id), health(of), isSeen(of.member) && !view.isStale ? of.member.get('session')?.get('state') ?? 'unknown' : session(of), count(assigned.get(of.id)?.length ?? 0), rate(of), about(of)],
    'No members are known.');
}

function health({ member }) {
  const state = (!view.isStale && member.get('health')) || 'unknown';
  const is = ['failing', 'suspended', 'silent'].includes(state) ? 'bad' : '';
  const place = member.get('here') ? 'this process' : member.get('peer')?.replace(/\/.*/, '') ?? '';
  return { like: `${state} ${place}`, make: () => el('div', {}, el('div', { 'data-is': is }, state), el('div', { class: 'quiet place' }, place)) };
}

function about({ member }) {
  if (!isSeen(member)) return member.get('subscription') || member.get('error') || '';
  const isShare = view.group.has('share');
  const local = isShare ? member.get('phase') : `${member.get('phase')}, rebalance ${member.get('generation')}`;
  if (!member.has('membership')) return local;
  const { coordination, protocol, state, id, instance, generation, assignor, coordinator, leader } = Object.fromEntries(member.get('membership'));
  const isBridge = coordination === 'bridge';
  if (isBridge && state === 'idle') return `${local}; bridge, assigned through ZooKeeper`;
  const lines = [
    [member.get('phase'), generation !== undefined && `${protocol === 'classic' && !isShare ? 'generation' : 'member epoch'} ${generation}`, leader && 'leader', isBridge && 'bridge'],
    [isShare ? 'share group' : `${protocol} protocol`, assignor, coordinator && `coordinator ${coordinator}`],
    [id && `member id ${id}`, instance && `instance ${instance}`],
  ].map(parts => parts.filter(Boolean).join(', '));
  return { like: lines.join('\n'), make: () => el('div', {}, lines.map((line, index) => el('div', { class: index ? 'quiet' : '' }, line))) };
}

/** The lag of a member's partitions, which is an upper bound for a member in another process. */
function lag({ member }, partitions) {
  const known = partitions.filter(of => of.it.has('lag'));
  const sum = known.reduce((total, of) => total + of.it.get('lag'), 0);
  return known.length && !view.isStale ? `${sum && !isSeen(member) ? '≤ ' : ''}${short(sum)}` : '–';
}

function rate({ member }) {
  if (view.isStale) return '–';
  if (isSeen(member)) return short(member.get('rate'));
  return member.has('committed_rate') ? `≈ ${short(member.get('committed_rate'))}` : '–';
}

const isWell = ({ member }) => !member.get('session') || member.get('session').get('state') === 'connected';

function session({ member }) {
  if (view.isStale) return 'unknown';
  const its = member.get('session');
  if (!its) {
    const since = member.get('since');
    const place = `in another process${member.has('host') ? ` on ${member.get('host')}` : ''}`;
    return since ? `registered for ${span(now() - since)}, ${place}` : place;
  }
  const whole = its.get('timeout') * 2 / 3 || 1;
  const state = its.get('state');
  if (!its.has('lease')) return { like: state, make: () => `${state}, without partitions` };
  // while connected, each heartbeat renews the lease
  const passed = state === 'connected' ? 0 : now() - view.group.get('at');
  const lease = Math.max(0, its.get('lease') - passed);
  const part = Math.min(1, lease / whole);
  const is = state !== 'connected' || part < 0.5 ? 'bad' : 'good';
  const words = lease ? `${(lease / 1000).toFixed(1)} s of ${(whole / 1000).toFixed(1)} s left` : 'expired: delivery is suspended';
  return { like: state + words, make: () => [
    el('span', { class: 'lease', 'data-is': is }, el('span', { class: 'state' }, state), el('span', { class: 'bar', 'aria-hidden': 'true' }, el('span', { '--part': part })), el('span', { class: 'quiet' }, `lease ${words}`)),
  ] };
}

/** The mean duration, errors and retries of a handler's calls since the member started. */
function calls(handler) {
  const ms = 1000 * handler?.get('took') / handler?.get('calls');
  return [Number.isNaN(ms) ? '–' : ms < 1 ? '< 1 ms' : `${count(ms)} ms`, count(handler?.get('errors')), count(handler?.get('retries'))];
}

/** The place of a table that may have hundreds of rows. */
const scrolling = name => el('div', { class: 'scrolls', role: 'region', 'aria-label': name, tabindex: '0' });

/** Sorts actors by name, after those that are marked. */
function byUrgency([name, actor], [otherName, other]) {
  const isCalm = fields => Number(!fields.get('load')?.has('mark'));
  return isCalm(actor) - isCalm(other) || inOrder(name, otherName);
}

function drawActors() {
  const seen = view.members.filter(of => isSeen(of.member));
  const make = of => el('details', { open: seen.length <= 2, toggle: drawActors }, el('summary', {}, chip(of.mark, of.id), el('span', { class: 'name' }, of.id), ' ', el('span', { class: 'quiet' })),
    el('div', { class: 'diagram', role: 'region', 'aria-label': `Diagram of the actors of ${of.id}`, tabindex: '0' }), scrolling(`Streams of ${of.id}`), scrolling(`Actors of ${of.id}`), el('div'), el('div', { class: 'writer' }, el('div'), el('p', { class: 'quiet' })));
  keep(byId('actor-tables'), seen, of => of.id, make, (child, of) => {
    // a member's letter changes when another joins before it
    child.querySelector('summary .chip').replaceWith(chip(of.mark, of.id));
    const actors = [...of.member.get('actors')].filter(([, actor]) => !actor.has('shared')).sort(byUrgency);
    const restarts = actors.reduce((sum, [, actor]) => sum + actor.get('restarts'), 0);
    text(child.querySelector('summary .quiet'), `${counted(actors.length, 'actor')}, ${counted(restarts, 'restart')}`);
    // with many peers, only the members that somebody looks at are drawn
    if (!child.open) return;
    const answers = (name, actor) => {
      const took = actor.get('answered');
      if (took !== undefined) return took > 250 ? { like: took, make: () => el('span', { 'data-is': 'bad' }, `${count(took)} ms`) } : `${count(took)} ms`;
      // these are never asked
      return /^((broker|share)-fetcher|handler\/|actor\/|consumer-system)/.test(name) ? '–' : { like: 'no', make: () => el('span', { 'data-is': 'bad' }, 'no response') };
    };
    const times = number => (number ? { like: number, make: () => el('span', { 'data-is': 'bad' }, count(number)) } : '0');
    const streams = [...of.member.get('streams')].sort(([a], [b]) => inOrder(a, b));
    const queueOf = name => of.member.get('actors').get(`stream-queue/${name}`);
    const load = actor => (actor.has('load') ? [duration(actor.get('load').get('wait_ms')), `${actor.get('load').get('busy_percent')}%`] : ['–', '–']);
    drawDiagram(child.children[1], of.member, view.group.has('share'));
    table(child.children[2], `Streams of ${of.id}`, [['Stream'], ['Queued', 'number'], ['Mean call', 'number'], ['Errors', 'number'], ['Retries', 'number'], ['Skipped', 'number'], ['Dead letters', 'number'], ['Handler restarts', 'number'], ['Restarts', 'number']], streams, ([name]) => name,
      ([name, stream]) => [name, view.group.has('share') ? '–' : `${counted(stream.get('chunks'), 'chunk')}, ${bytes(stream.get('bytes'))}`, ...calls(stream.get('handler')), count(stream.get('skipped')), count(stream.get('dead_letters')), times(stream.get('restarts')), times(queueOf(name)?.get('restarts'))], 'No streams.');
    table(child.children[3], `Actors of ${of.id}`, [['Actor'], ['Messages', 'number'], ['Waiting', 'number'], ['Mean wait', 'number'], ['Busy', 'number'], ['Response time', 'number'], ['Restarts', 'number'], ['Last panic']], actors, ([name]) => name,
      ([name, actor]) => [shownName(name), count(actor.get('handled')), count(actor.get('waiting')), ...load(actor), answers(name, actor), times(actor.get('restarts')), actor.get('panic') || '–'], 'No actors.');
    const brokers = [...of.member.get('brokers')].sort();
    table(child.children[4], `Brokers of ${of.id}`, [['Broker'], ['Connection'], ['Partitions', 'number'], ['Fetches', 'number'], ['Bytes', 'number']], brokers, ([name]) => name,
      ([name, broker]) => [`${name.replace(/-0$/, '')} at ${broker.get('address')}`, broker.get('connected') ? 'connected' : { like: 'not', make: () => el('span', { 'data-is': 'bad' }, 'not connected') }, count(broker.get('partitions')), count(broker.get('requests')), bytes(broker.get('bytes'))], 'No broker connections.');
    drawWriter(child.children[5], of);
  });
  note('actor-tables', seen.length ? '' : 'No member of this process is known.');
}

function drawWriter(parent, { id, member }) {
  const writer = member.get('writer');
  parent.hidden = !writer;
  if (!writer) return;
  const mode = !writer.has('idempotent') ? 'nothing written yet' : writer.get('idempotent') ? 'idempotent' : 'not idempotent: a lost response can duplicate records';
  const amount = prefix => `${count(writer.get(`${prefix}records`))} (${bytes(writer.get(`${prefix}bytes`))})`;
  table(parent.firstElementChild, `Writer of ${id}`, [['Writer'], ['Stored', 'number'], ['Unstored', 'number'], ['To retry topics', 'number'], ['Failures', 'number']], [writer], () => id,
    () => [mode, amount(''), amount('unstored_'), count(writer.get('retry_records')), count(writer.get('failures'))]);
  const its = writer.get('transactions');
  const outcomes = its && `${count(its.get('committed'))} committed, ${count(its.get('aborted'))} aborted`;
  const notes = [[`Transactions of ${its?.get('id')}`, outcomes], ['Last abort', its?.get('last_abort')], ['Last error', writer.get('error')]];
  text(parent.lastElementChild, notes.filter(([, why]) => why).map(([what, why]) => `${what}: ${why}`).join(' · '));
}

function drawErrors() {
  const errors = [...view.group.get('errors')];
  const moment = (it, at) => JSON.stringify([it.get('member'), it.get('place'), it.get(at)]);
  const isCurrent = it => it.has('listed') && !it.has('until');
  // the retries that have led to a stop are the same error
  const beginnings = new Set(errors.filter(([, it]) => isCurrent(it)).map(([, it]) => moment(it, 'at')));

  const all = errors.filter(([, it]) => !isCurrent(it) && !beginnings.has(moment(it, 'until')))
    .sort(([a, one], [b, other]) => other.get('at') - one.get('at') || (a < b ? 1 : -1)).slice(0, MOST_ENTRIES);
  const make = () => el('li', {}, el('time'), el('div', { class: 'what' }, el('p', { class: 'why' }), el('p', { class: 'did quiet' })));
  keep(byId('error-list'), all, ([key]) => key, make, (child, [, it]) => {
    child.dataset.is = it.has('until') ? 'over' : 'bad';
    text(child.firstElementChild, clock(it.get('at')));
    const [why, place] = child.lastElementChild.children;
    text(why, it.get('text'));
    text(place, `${it.get('member')}, ${it.get('place')}; ${it.has('until') ? `until ${clock(it.get('until'))}` : 'ongoing'}`);
  });
  note('error-list', all.length ? '' : 'None.');
}
