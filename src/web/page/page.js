// The entry point: group selection, summary tiles, the attention list, the theme and the connection status.

import { drawActions, startActions } from './actions.js';
import { bottlenecksOf } from './diagram.js';
import { ageOf, byId, bytes, clock, count, el, fine, isElsewhere, keep, linkTo, short, span, text, trend } from './dom.js';
import { follow, groups, link, now, samples } from './live.js';
import { drawDetail, drawPartitions, select, startPartitions } from './partitions.js';
import { drawPlots, startPlots } from './plots.js';
import { drawLists, drawMembers, startLists } from './lists.js';
import { drawWording, readers, risksOf, total } from './share.js';

let shown = null;

/** The selected group, flattened for drawing. */
function view() {
  const group = groups.get(shown);
  if (!group) return null;
  const members = [...group.get('members')].map(([id, member]) => ({ id, member, mark: member.get('mark') }));
  members.sort((a, b) => a.mark - b.mark);
  const partitions = [];
  for (const topic of [...group.get('topics').keys()].sort()) {
    const numbers = [...group.get('topics').get(topic)].map(([number, it]) => ({ topic, number: Number(number), it }));
    partitions.push(...numbers.sort((a, b) => a.number - b.number));
  }
  return { key: shown, group, members, partitions, samples: samples.get(shown) ?? [], marks: new Map(members.map(of => [of.id, of.mark])) };
}

/** Draws everything, or only the parts that show elapsed time. */
function draw(all = true) {
  drawLink();
  if (!groups.has(shown)) shown = [...groups.keys()].sort((a, b) => a - b)[0] ?? null;
  const now = view();
  document.body.classList.toggle('empty', !now);
  drawSwitch();
  if (!now) return;
  drawAttention(now);
  if (!all) {
    drawDetail();
    return drawMembers(now);
  }
  drawWording(now.group);
  drawTiles(now);
  drawActions(now);
  drawPartitions(now);
  drawPlots(now);
  drawLists(now);
}

function drawLink() {
  const words = { connecting: 'connecting', live: 'live', lost: 'reconnecting', ended: 'ended' };
  byId('link').dataset.is = link.is;
  text(byId('link-text'), words[link.is]);
  const late = link.is === 'lost' && Date.now() - link.since > 3000;
  document.body.classList.toggle('stale', late || link.is === 'ended');
  const banner = byId('banner');
  banner.hidden = !(late || link.is === 'ended' || (link.is === 'live' && groups.size === 0));
  if (banner.hidden) return;
  if (link.is === 'ended') {
    const at = groups.get(shown)?.get('ended');
    text(banner, `The consumers of this process have shut down${at ? ` at ${clock(at)}` : ''}. Showing their last state.`);
  } else if (late) {
    const heard = link.heard ? ` Showing data from ${clock(link.heard - link.skew)}.` : '';
    text(banner, `The connection to the server was lost at ${clock(link.since)}; reconnecting.${heard}`);
  } else text(banner, 'Waiting for the first sample, which is due within two seconds.');
}

function drawSwitch() {
  const all = [...groups].sort(([a], [b]) => a - b);
  const name = group => (group.has('table') ? `table ${group.get('table').get('topic')}` : group.get('group'));
  const twice = group => all.filter(([, other]) => name(other) === name(group)).length > 1;
  byId('pick').hidden = all.length < 2;
  byId('group-name').hidden = all.length !== 1;
  keep(byId('group'), all, ([key]) => key, ([key]) => el('option', { value: key }), (option, [, group]) => {
    text(option, twice(group) ? `${name(group)} on ${group.get('cluster')}` : name(group));
  });
  byId('group').value = shown;
  const group = groups.get(shown);
  text(byId('group-name'), group ? name(group) : '');
  text(byId('cluster'), group ? group.get('cluster') : '');
  document.title = group ? `${name(group)} · Troupe` : 'Troupe';
}

function tile(name, value, more, is = '', parts = []) {
  return { name, value, more, is, parts };
}

/** The sum of the partitions' lags and trends, and how old each part of it is. */
function lagTile(group, partitions) {
  const known = partitions.map(of => of.it).filter(it => it.has('lag'));
  const [here, elsewhere] = [known.filter(it => it.has('acked')), known.filter(isElsewhere)];
  const sum = (all, name) => (all.length && all.every(it => it.has(name)) ? all.reduce((total, it) => total + it.get(name), 0) : undefined);
  const unowned = sum(known.filter(it => !it.has('member') && !it.has('share')), 'lag');
  const bound = sum(elsewhere, 'lag') ? '≤ ' : '';
  const behind = Math.max(0, ...here.map(it => it.get('behind') ?? 0));
  // records that wait for a retry are expected to pile up
  const isDue = it => !it.has('due');
  const delayed = sum(here.filter(it => !isDue(it)), 'lag');
  const whole = sum(known.filter(isDue), 'trend');
  const { is, sign, words } = trend(whole ?? sum(here.filter(isDue), 'trend'));
  const more = words ? `${sign} ${words}${whole === undefined ? ' here' : ''}`.trim() : 'records';
  return tile(`Lag of ${group.has('share') || (group.has('read') && !group.has('groupless')) ? 'the group' : 'this process'}`, bound + short(sum(known, 'lag')), more, is, [
    here.length && `${short(sum(here, 'lag'))} here, ${ageOf(here)}`,
    elsewhere.length && `${bound}${short(sum(elsewhere, 'lag'))} elsewhere, ${ageOf(elsewhere)}`,
    behind > 0 && `oldest record here: ${span(behind * 1000)}`,
    delayed && `${short(delayed)} waiting for a retry`,
    unowned && `${short(unowned)} unowned`,
    known.length < partitions.length && `unknown for ${count(partitions.length - known.length)} of ${count(partitions.length)}`,
  ]);
}

/** The group's throughput once the commits of other processes show theirs; until then this process's. */
function throughputTile(totals, isShared, isGroupless) {
  const [here, elsewhere] = [totals.get('records'), totals.get('records_elsewhere')];
  const more = `${short(here)}/s here, ${bytes(totals.get('bytes'))}/s`;
  if (elsewhere === undefined || isGroupless) return tile('Throughput of this process', `${short(here)}/s`, more, '', [isShared && 'elsewhere: known after two commits']);
  return tile('Throughput of the group', `${isShared ? '≈ ' : ''}${short(here + elsewhere)}/s`, more, '', [isShared && `≈ ${short(elsewhere)}/s elsewhere, from commits`]);
}

/** The owned partitions or, in red, only those that are down. */
function partitionsTile(group, partitions) {
  const states = partitions.map(of => of.it.get('state')).filter(Boolean);
  const [word, unowned] = group.has('share')
    ? ['assigned', partitions.filter(of => readers(of.it).length === 0).length]
    : ['owned', states.filter(state => ['unowned', 'rebalancing'].includes(state)).length];
  const locked = group.has('share') && `records locked here: ${count(total(partitions, 'locked'))}`;
  const owned = `${count(partitions.length - unowned)} of ${count(partitions.length + group.get('left_out'))}`;
  const down = states.filter(state => BAD.includes(state)).length;
  const parts = [...Map.groupBy(states, state => state)].map(([state, its]) => `${count(its.length)} ${state}`).join(', ');
  if (down) return tile('Partitions', `${count(down)} down`, `${owned} ${word}`, 'failing', [parts, locked]);
  return tile('Partitions', owned, states.length || unowned ? word : `${word}, all active`, '', [parts, locked]);
}

function tableTile(table) {
  const more = table.has('staleness') ? `at most ${span(Math.max(1000, table.get('staleness')))} behind` : 'not loaded';
  return tile('Keys of the table', short(table.get('keys')), more, '', [`${bytes(table.get('bytes'))} of ${bytes(table.get('max_bytes'))}`, table.get('waiting_for')]);
}

function drawTiles({ group, members, partitions }) {
  const here = members.filter(of => of.member.get('here')).length;
  const why = group.get('why');
  const caption = group.has('groupless') && group.get('health') === 'suspended' ? 'starting or loading' : HEALTH[group.get('health')];
  const all = [
    tile('Health', group.get('health'), why.length ? `${count(why.length)} fault${why.length === 1 ? '' : 's'}` : caption ?? '', group.get('health')),
    partitionsTile(group, partitions),
    lagTile(group, partitions),
    throughputTile(group.get('totals'), here < members.length && !group.has('share'), group.has('groupless')),
    group.has('table') ? tableTile(group.get('table')) : tile('Members', count(members.length), group.has('read') ? `${count(here)} in this process` : 'other processes unknown', '', [group.has('read') && `read ${span(Math.max(1000, group.get('at') - group.get('read')))} ago`]),
  ];
  // a reason can be long, so it gets a row of its own
  if (why.length) all.push(tile(why.length === 1 ? 'Fault' : 'First fault', '', why[0], 'reason'));
  keep(byId('tiles'), all, it => it.name, it => el('div', { class: 'tile' }, el('h2', {}, it.name), el('p', { class: 'value' }), el('p', { class: 'more' }), el('p', { class: 'parts' })), (child, it) => {
    child.dataset.is = it.is;
    text(child.children[1], it.value);
    text(child.children[2], it.more);
    text(child.children[3], it.parts.filter(Boolean).join('\n'));
  });
}

/** Lists current problems, the worst first. */
function drawAttention({ group, members, partitions, samples }) {
  const all = [];
  const add = (is, words, to) => all.push({ is, words, to });
  if (!group.has('ended')) {
    // omit health reasons about partitions that get their own entry below
    const names = partitions.filter(of => of.it.get('state') in SAYS).map(of => `${of.topic}-${of.number}`);
    const again = why => names.some(name => why.split(name).slice(1).some(rest => !/^\d/.test(rest)));
    for (const why of group.get('why')) if (!again(why)) add('bad', why, '#errors');
    for (const { id, member } of members) {
      const session = member.get('session');
      const state = session?.get('state');
      if (state === 'connected' && session.get('lease') < session.get('timeout') / 3) {
        add('bad', `${id} is about to lose its session: ${member.has('membership') ? 'heartbeats or commits' : 'heartbeats'} are overdue, ${(session.get('lease') / 1000).toFixed(1)} s of its lease left`, '#members');
      } else if (session && !session.has('lease')) {
        if (state !== 'connected') add('bad', `${id} has no connected session with the group coordinator: ${state}`, '#members');
      } else if (session && state !== 'connected') {
        const left = session.get('lease') - (now() - group.get('at'));
        add('bad', `${id} is about to lose its session: ${state}, ${left > 0 ? `${span(left)} of its lease left` : 'its lease has expired'}`, '#members');
      }
      const writer = member.get('writer');
      if (writer?.has('error') && writer.get('unstored_records')) add('warn', `The writer of ${id} has unstored records: ${writer.get('error')}`, '#actors');
      for (const words of bottlenecksOf(id, member)) add('warn', words, '#actors');
      if (member.get('error')) add('warn', `${id}: ${member.get('error')}`, '#members');
    }
    for (const words of givenUp(group, samples)) add('warn', words, '#handlers');
    for (const topic of group.get('missing')) {
      if (!group.get('why').some(why => why.includes(topic))) add('warn', `The topic ${topic} does not exist, or an ACL hides it`);
    }
    for (const unread of group.get('unread')) add('warn', `Part of the group could not be read: ${unread}`);
    if (group.get('at') - group.get('read') > 45000) add('warn', `Data on other members is from ${clock(group.get('read'))}: the group cannot be read`);
    for (const state of Object.keys(SAYS)) {
      const its = partitions.filter(of => of.it.get('state') === state);
      const bad = BAD.includes(state);
      if (its.length > 5) add(bad ? 'bad' : 'warn', `${count(its.length)} partitions are ${state}`, linkTo(its[0]));
      else for (const of of its) add(bad ? 'bad' : 'warn', describe(of, state), linkTo(of));
    }
    if (group.has('share')) for (const words of risksOf(group.get('share'), partitions)) add('warn', words, '#share-settings');
  }
  byId('attention').parentElement.classList.toggle('calm', all.length === 0);
  text(byId('attention-title'), all.length === 0 ? 'Status' : 'Needs attention');
  if (all.length === 0) {
    const active = partitions.some(of => of.it.has('due')) ? 'active or waiting for a retry' : 'active';
    const words = group.has('ended') ? 'All consumers in this process have shut down.' : `No problems: all partitions are ${active}, no handler is stuck, and all local sessions are connected.`;
    all.push({ is: 'good', words });
  }
  keep(byId('attention'), all, it => it.is + it.words.replace(/(\d+ (s|min)|in the last minute).*/, ''), it => el('li', { 'data-is': it.is }, it.to ? el('a', { href: it.to }) : el('span')), (child, it) => {
    text(child.firstElementChild, it.words);
    if (it.to) child.firstElementChild.setAttribute('href', it.to);
  });
}

/** The rate and the last cause of the records that were dead-lettered or skipped in the last minute. */
function givenUp(group, samples) {
  const rows = samples.filter(row => row[0] > group.get('at') - 60000);
  return [[8, 'dead-lettered'], [9, 'skipped']].flatMap(([index, verb]) => {
    const rate = rows.reduce((sum, row) => sum + row[index], 0) / rows.length;
    const amount = rate < 0.1 ? 'under 0.1' : fine(rate);
    return rate > 0 ? [`Records were ${verb} in the last minute, ${amount} per second. The last cause: ${group.get('given_up')?.get('why')}`] : [];
  });
}

/** The message for each partition state, the worst first. */
const SAYS = {
  stuck: name => `The handler of ${name} is stuck`, failed: name => `${name} has failed and is stopped`, unreadable: name => `${name} has an unreadable record`,
  blocked: name => `${name} is waiting for a write`, stalled: name => `${name} makes no progress`,
  suspended: name => `${name} is suspended: the lease has expired`,
  unowned: name => `${name} has no owner`, waiting: name => `${name} is waiting to be fetched`, paused: name => `${name} is paused`,
  retrying: name => `${name} is retrying the record`, rebalancing: name => `${name} is rebalancing`,
};
/** The states that are errors; the others are warnings. */
const BAD = ['stuck', 'failed', 'unreadable', 'blocked', 'stalled', 'suspended', 'unowned'];

function describe({ topic, number, it }, state) {
  const at = it.get('stands_at') === undefined ? '' : ` at offset ${it.get('stands_at')}`;
  const since = it.get('stands_since') === undefined ? '' : ` for ${span(now() - it.get('stands_since'))}`;
  const why = it.get('why') ? `: ${it.get('why')}` : '';
  return `${SAYS[state](`${topic} ${number}`)}${at}${since}${why}`;
}

/** The caption for each health state. */
const HEALTH = {
  healthy: 'no fault in this process', rebalancing: 'partitions are being reassigned', suspended: 'the session may have expired', leaving: 'shutting down', ended: 'shut down',
};

function startTheme() {
  const root = document.documentElement;
  const order = ['auto', 'light', 'dark'];
  const use = theme => {
    if (theme === 'auto') delete root.dataset.theme;
    else root.dataset.theme = theme;
    text(byId('theme'), `Theme: ${theme}`);
    drawAgain();
  };
  let theme = 'auto';
  try {
    theme = localStorage.getItem('troupe-theme') ?? 'auto';
  } catch { /* storage may be forbidden */ }
  use(order.includes(theme) ? theme : 'auto');
  byId('theme').addEventListener('click', () => {
    theme = order[(order.indexOf(theme) + 1) % order.length];
    use(theme);
    try {
      localStorage.setItem('troupe-theme', theme);
    } catch { /* the choice then lasts until a reload */ }
  });
}

const drawAgain = () => groups.size > 0 && draw();

/** Selects the partition in a fragment such as `#partition=orders%2F7`. */
function goTo() {
  const [, name, value] = location.hash.match(/^#(\w+)=(.*)$/) ?? [];
  if (name !== 'partition') return;
  const [, topic, number] = decodeURIComponent(value).match(/^(.*)\/(\d+)$/s) ?? [];
  if (topic !== undefined) select(topic, Number(number));
}

startTheme();
startPartitions();
startPlots();
startActions(drawAgain);
startLists(() => draw());
byId('group').addEventListener('change', event => {
  shown = event.target.value;
  draw();
});
addEventListener('hashchange', goTo);
let first = true;
follow(() => {
  draw();
  if (first && groups.size) {
    first = false;
    goTo();
  }
});
// update elapsed times between samples
setInterval(() => draw(false), 1000);
