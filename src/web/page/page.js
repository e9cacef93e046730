// The entry point: group selection, summary tiles, the attention list, the theme and the connection status.

import { BAD, drawAttention } from './attention.js';
import { drawCards, startCards } from './cards.js';
import { ageOf, byId, bytes, clock, count, counted, el, hasUnknownOwner, isElsewhere, isHere, isSeen, keep, lagFromCommit, short, span, text, trend } from './dom.js';
import { follow, groups, isStale, lastHeard, link, samples } from './live.js';
import { drawDetail, drawPartitions, select, startPartitions } from './partitions.js';
import { drawPlots, startPlots } from './plots.js';
import { drawLists, drawMembers, startLists } from './lists.js';
import { drawWording, readers, total } from './share.js';
import { holdingStill } from './steady.js';
import { drawUnlocking, startUnlocking } from './unlocking.js';

/** How long the first sample may take, in milliseconds. */
const FIRST_SAMPLE = 5000;

let shown = null;
/** Whether everything was last drawn as stale. */
let wasStale = false;

/** A member's mark, by its consumer id and by its ids at the group coordinator. */
const marksOf = ({ id, member, mark }) => [id, ...member.get('ids') ?? []].map(name => [name, mark]);

/** The groups of this process have numbers as keys, and come before those that only a peer has. */
const byKey = (a, b) => a.localeCompare(b, 'en', { numeric: true });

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
  return { key: shown, isStale: isStale(), group, members, partitions, samples: samples.get(shown) ?? [], marks: new Map(members.flatMap(marksOf)) };
}

/** Draws everything, or only the parts that show elapsed time. */
const draw = (all = true) => holdingStill(() => drawParts(all));

function drawParts(all) {
  drawLink();
  if (!groups.has(shown)) shown = [...groups.keys()].sort(byKey)[0] ?? null;
  const now = view();
  document.body.classList.toggle('empty', !now);
  drawSwitch();
  if (!now) return;
  if (!all && now.isStale === wasStale) {
    drawAttention(now);
    drawDetail();
    return drawMembers(now);
  }
  wasStale = now.isStale;
  drawWording(now.group);
  drawTiles(now);
  drawUnlocking();
  drawCards(now);
  // after the cards, because it leaves out the errors that they show
  drawAttention(now);
  drawPartitions(now);
  drawPlots(now);
  drawLists(now);
}

function drawLink() {
  const words = { connecting: 'connecting', live: 'live', stale: 'stale', lost: 'reconnecting', refused: 'refused', ended: 'ended' };
  const is = isStale() && !['lost', 'refused'].includes(link.is) ? 'stale' : link.is;
  byId('link').dataset.is = is;
  text(byId('link-text'), words[is]);
  document.body.classList.toggle('stale', isStale() || is === 'ended');

  const notice = noticeOfLink();
  byId('banner').hidden = !notice;
  text(byId('banner'), notice);
}

/** The text of the banner, or empty. */
function noticeOfLink() {
  if (link.is === 'ended') {
    const at = groups.get(shown)?.get('ended');
    return `The consumers of this process have shut down${at ? ` at ${clock(at)}` : ''}. Showing their last state.`;
  }

  if (isStale()) {
    const why = whyStale();
    return link.heard ? `This page is stale. ${why} Showing data from ${lastHeard()}.` : why;
  }

  if (link.is !== 'live' || groups.size > 0) return '';
  return Date.now() - link.since > FIRST_SAMPLE ? 'No member of this process has responded.' : 'Waiting for the first sample, which is due within two seconds.';
}

function whyStale() {
  if (link.is === 'refused') return link.refusal;
  if (link.is === 'lost') return `The connection to the server was lost at ${clock(link.since)}; reconnecting.`;
  return 'The server sends nothing. Its process may be frozen, or its thread blocked.';
}

function drawSwitch() {
  const all = [...groups].sort(([a], [b]) => byKey(a, b));
  const name = group => (group.has('table') ? `table ${group.get('table').get('topic')}` : group.get('group'));
  const twice = group => all.filter(([, other]) => name(other) === name(group)).length > 1;
  byId('pick').hidden = all.length < 2;
  byId('group-name').hidden = all.length !== 1;
  keep(byId('group'), all, ([key]) => key, ([key]) => el('option', { value: key }), (option, [, group]) => {
    const place = group.has('groupless') && !group.get('process') ? [...group.get('members').values()][0]?.get('peer') : group.get('cluster');
    const label = twice(group) ? `${name(group)} on ${place}` : name(group);
    text(option, healthOf(group) === 'failing' ? `${label} (failing)` : label);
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
  // the last lag of a member that does not respond may be far too low
  const isCurrent = it => group.get('members').get(it.get('member'))?.get('health') !== 'silent';
  const known = partitions.map(of => of.it).filter(it => it.has('lag') && isCurrent(it));
  const [here, elsewhere] = [known.filter(isHere), known.filter(isElsewhere)];
  const ofPeers = known.filter(it => it.has('acked') && it.has('peer'));
  const sum = (all, name) => (all.length && all.every(it => it.has(name)) ? all.reduce((total, it) => total + it.get(name), 0) : undefined);
  const unowned = sum(known.filter(it => !it.has('member') && !it.has('share')), 'lag');
  const bound = sum(elsewhere, 'lag') ? '≤ ' : '';
  const behind = Math.max(0, ...here.map(it => it.get('behind') ?? 0));
  // records that wait for a retry or a delay are expected to pile up
  const isDue = it => !it.has('due');
  const delayed = sum(here.filter(it => !isDue(it)), 'lag');
  const whole = sum(known.filter(isDue), 'trend');
  const { is, sign, words } = trend(whole ?? sum(here.filter(isDue), 'trend'));
  const course = words && `${sign} ${words}${whole === undefined ? ' here' : ''}`.trim();
  const more = known.length ? ['not handled yet', course].filter(Boolean).join(', ') : '';
  const fromCommits = known.map(lagFromCommit).filter(lag => lag !== undefined);
  return tile(`Lag of ${group.has('share') || (group.has('read') && !group.has('groupless')) ? 'the group' : 'this process'}`, known.length ? bound + short(sum(known, 'lag')) : 'unknown', more, is, [
    here.length && `${short(sum(here, 'lag'))} here, ${ageOf(here)}`,
    ofPeers.length && `${short(sum(ofPeers, 'lag'))} on peers, ${ageOf(ofPeers)}`,
    elsewhere.length && `${bound}${short(sum(elsewhere, 'lag'))} elsewhere, ${ageOf(elsewhere)}`,
    fromCommits.length && `${short(fromCommits.reduce((all, lag) => all + lag))} not committed yet`,
    behind > 0 && `oldest record here: ${span(behind * 1000)}`,
    delayed && `${short(delayed)} waiting for a retry or a delay`,
    unowned && `${short(unowned)} unowned`,
    known.length < partitions.length && `unknown for ${count(partitions.length - known.length)} of ${count(partitions.length)}`,
  ]);
}

/** The group's throughput once the commits of other processes show theirs; until then this process's. */
function throughputTile(totals, isShared, isGroupless, isExact) {
  const [here, elsewhere] = [totals.get('records'), totals.get('records_elsewhere')];
  const more = `${short(here)}/s here, ${bytes(totals.get('bytes'))}/s`;
  if (elsewhere === undefined || isGroupless) return tile('Throughput of this process', `${short(here)}/s`, more, '', [isShared && 'elsewhere: known after two commits']);
  if (isShared && isExact) return tile('Throughput of the group', `${short(here + elsewhere)}/s`, more, '', [`${short(elsewhere)}/s on peers`]);
  return tile('Throughput of the group', `${isShared ? '≈ ' : ''}${short(here + elsewhere)}/s`, more, '', [isShared && `≈ ${short(elsewhere)}/s elsewhere, from commits`]);
}

/** The owned partitions or, in red, only those that are down. */
function partitionsTile(group, partitions) {
  const states = partitions.map(of => of.it.get('state')).filter(Boolean);
  const unknown = partitions.filter(of => hasUnknownOwner(of.it)).length;
  if (unknown === partitions.length && !group.has('read') && !group.has('groupless')) return tile('Partitions', 'unknown', 'none is read in this process');

  const [word, unowned] = group.has('share')
    ? ['assigned', partitions.filter(of => readers(of.it).length === 0).length]
    : ['owned', unknown + states.filter(state => ['unowned', 'rebalancing'].includes(state)).length];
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

/** The states of health, the best first. */
const RANKS = ['ended', 'healthy', 'rebalancing', 'leaving', 'suspended', 'silent', 'failing'];

/** The worst state of this process and of the members that peers report. */
function healthOf(group) {
  const ofPeers = [...group.get('members').values()].filter(member => member.has('peer')).map(member => member.get('health'));
  const states = [group.get('health'), ...ofPeers, group.get('unheard') > 0 && 'silent'];
  return RANKS.findLast(state => states.includes(state)) ?? 'unknown';
}

/** Says whose health it shows, unless that is the whole group's. */
function healthTile(group, members) {
  const seen = members.map(of => of.member).filter(isSeen);
  const unseen = members.length - seen.length;
  const hasPeer = seen.some(member => member.has('peer'));
  const scope = unseen === 0 ? '' : hasPeer ? ` of ${counted(seen.length, 'member')}` : ' of this process';

  const health = healthOf(group);
  const faults = seen.reduce((sum, member) => sum + member.get('fault_count'), 0);
  const caption = group.has('groupless') && health === 'suspended' ? 'starting or loading' : HEALTH[health] ?? '';
  return tile(`Health${scope}`, health, health === 'failing' ? counted(faults, 'fault') : caption, health, [unseen > 0 && `${counted(unseen, 'member')} unknown`]);
}

function membersTile(group, members) {
  const here = members.filter(of => of.member.get('here')).length;
  const ofPeers = members.filter(of => of.member.has('peer')).length;

  return tile('Members', count(members.length), group.has('read') ? `${count(here)} in this process` : 'other processes unknown', '', [
    ofPeers > 0 && `${count(ofPeers)} on peers`,
    group.has('read') && `read ${span(Math.max(1000, group.get('at') - group.get('read')))} ago`,
  ]);
}

function drawTiles({ group, members, partitions, isStale }) {
  const isExact = members.every(of => isSeen(of.member));
  const isShared = members.some(of => !of.member.get('here')) && (isExact || !group.has('share'));
  const all = [
    healthTile(group, members),
    partitionsTile(group, partitions),
    lagTile(group, partitions),
    throughputTile(group.get('totals'), isShared, group.has('groupless'), isExact),
    group.has('table') ? tableTile(group.get('table')) : membersTile(group, members),
  ];
  const tiles = isStale ? all.map(({ name }) => tile(name, 'unknown', `no data since ${lastHeard()}`)) : all;
  keep(byId('tiles'), tiles, it => it.name, it => el('div', { class: 'tile' }, el('h2', {}, it.name), el('p', { class: 'value' }), el('p', { class: 'more' }), el('p', { class: 'parts' })), (child, it) => {
    child.dataset.is = it.is;
    text(child.children[1], it.value);
    text(child.children[2], it.more);
    text(child.children[3], it.parts.filter(Boolean).join('\n'));
  });
}

/** The caption for each health state. */
const HEALTH = {
  healthy: 'no fault', rebalancing: 'partitions are being reassigned', suspended: 'without a session, or still loading', silent: 'a member does not respond', leaving: 'shutting down', ended: 'shut down',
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
  const value = new URLSearchParams(location.hash.slice(1)).get('partition');
  const [, topic, number] = value?.match(/^(.*)\/(\d+)$/s) ?? [];
  if (topic !== undefined) select(topic, Number(number));
}

startTheme();
startPartitions(drawAgain);
startPlots();
startUnlocking(drawAgain);
startCards(drawAgain);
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
