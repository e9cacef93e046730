// The partition map, coloured by owner or lag, and the details of the selected partition.

import { lagCauseOf } from './bottlenecks.js';
import { goToCard } from './cards.js';
import { ageOf, byId, chip, clock, count, counted, el, hasUnknownOwner, joined, keep, lagFromCommit, lagOf, letter, linkTo, look, rateOf, short, span, text, tiny, trend } from './dom.js';
import { durableFacts } from './durable.js';
import { history, lastHeard, now } from './live.js';
import { PauseControl } from './pauses.js';
import { Plot } from './plots.js';
import { RECORDS, readBy, readers } from './share.js';
import { hasActions } from './unlocking.js';

/** `{topic, number}`, and the rows of time and lag that are plotted. */
let selected = null;
let rows = [];
let view = null;
/** The member whose partitions are highlighted. */
let lit = null;
const plot = new Plot({ name: 'Lag of the partition', short: true });
/** The `PauseControl` of the selected partition. */
let pause = null;
let redrawPage = () => {};

/** Ten minutes, like the server's history of a partition. */
const MOST_ROWS = 300;

const same = (a, b) => a && b && a.topic === b.topic && a.number === b.number;
const find = of => view?.partitions.find(other => same(other, of));
const colour = () => document.querySelector('input[name=colour]:checked').value;

export function startPartitions(redraw) {
  redrawPage = redraw;
  byId('find').addEventListener('input', () => sayNotFound(''));
  byId('find-form').addEventListener('submit', event => {
    event.preventDefault();
    search(byId('find').value);
  });
  byId('colour').addEventListener('change', () => drawPartitions(view));
  byId('map').addEventListener('keydown', move);
  byId('map').addEventListener('click', event => {
    const cell = event.target.closest('[role=option]');
    if (cell) select(cell.topic, cell.number, false);
  });
}

/** Selects the partition that matches `7`, `orders 7`, `orders/7` or `orders-7`. */
function search(words) {
  const [, name, number] = words.trim().replace(/ at offset \d+$/, '').match(/^(?!-\d+$)(.*?)[\s/-]*(\d+)$/s) ?? [];
  if (number === undefined) return sayNotFound('Enter a partition number, such as 7, or a topic and a number.');
  const of = it => it.number === Number(number);
  const found = view?.partitions.find(it => of(it) && it.topic === (name || selected?.topic))
    ?? view?.partitions.find(it => of(it) && (!name || it.topic.includes(name)));
  if (!found) return sayNotFound(`This group has no partition “${words.trim()}”.`);
  select(found.topic, found.number);
}

const say = words => text(byId('said'), words);
const sayNotFound = words => text(byId('not-found'), words);

/** `owned by billing_a`, with `name` for the member. */
function holderOf(it, name) {
  if (hasUnknownOwner(it)) return 'owner unknown';
  if (it.has('share')) return readBy(it);
  return it.has('member') ? `owned by ${name}` : 'not owned';
}

/** Shows a partition's details, and makes its cell the map's tab stop. */
export function select(topic, number, focus = true) {
  if (!find({ topic, number })) return sayNotFound(`This group has no partition “${topic} ${number}”.`);
  sayNotFound('');
  if (!same(selected, { topic, number })) {
    selected = { topic, number };
    rows = [];
    loadLag(selected);
  }
  globalThis.history.replaceState(null, '', linkTo({ topic, number }));
  drawPartitions(view);
  const cell = document.querySelector('#map [aria-selected=true]');
  if (focus) cell?.focus();
  const { it } = find(selected);
  const since = it.get('since') === undefined ? '' : `, since ${clock(it.get('since'))}`;
  say(`${topic} ${number}: ${holderOf(it, it.get('member'))}${since}, lag ${lagOf(it)}`);
}

async function loadLag(of) {
  const before = await history({ group: view.key, topic: of.topic, partition: of.number });
  if (!same(selected, of)) return;
  rows = joined(before?.lag ?? [], rows);
  drawDetail();
}

/** Moves the selection through the grid with the arrow keys, Home, End, Page Up and Page Down. */
function move(event) {
  const cell = event.target.closest('[role=option]');
  if (!cell) return;
  const cells = [...byId('map').querySelectorAll('[role=option]')];
  const at = cells.indexOf(cell);
  const below = down => {
    const { left, top } = cell.getBoundingClientRect();
    const there = cells.map((other, index) => ({ index, box: other.getBoundingClientRect() }))
      .filter(({ box }) => (down ? box.top > top + 2 : box.top < top - 2));
    const near = there.reduce((best, { box }) => (down ? Math.min(best, box.top) : Math.max(best, box.top)), down ? Infinity : -Infinity);
    const row = there.filter(({ box }) => Math.abs(box.top - near) < 2);
    return row.sort((a, b) => Math.abs(a.box.left - left) - Math.abs(b.box.left - left))[0]?.index;
  };
  const to = {
    ArrowRight: () => at + 1, ArrowLeft: () => at - 1, ArrowDown: () => below(true), ArrowUp: () => below(false),
    Home: () => 0, End: () => cells.length - 1, PageDown: () => Math.min(at + 50, cells.length - 1), PageUp: () => Math.max(at - 50, 0),
    Enter: () => at, ' ': () => at,
  }[event.key];
  if (!to) return;
  event.preventDefault();
  const next = cells[to()];
  if (next) select(next.topic, next.number);
}

export function drawPartitions(now) {
  if (!now) return;
  if (view?.key !== now.key) [selected, rows, lit] = [null, [], null];
  view = now;
  if (selected && !find(selected)) selected = null;
  drawLegend();
  drawMap();
  drawDetail();
}

function drawLegend() {
  const owned = new Map();
  for (const { it } of view.partitions) owned.set(it.get('member'), (owned.get(it.get('member')) ?? 0) + 1);
  const toggle = event => {
    const id = event.currentTarget.member;
    lit = lit === id ? null : id;
    drawPartitions(view);
  };
  const make = of => {
    const button = el('button', { type: 'button', class: 'owner', click: toggle }, chip(of.mark, of.id), el('span', { class: 'name' }, of.id), el('span', { class: 'quiet' }));
    button.member = of.id;
    return el('li', {}, button);
  };
  keep(byId('legend'), view.members, of => `${of.mark} ${of.id}`, make, (child, of) => {
    child.firstElementChild.setAttribute('aria-pressed', lit === of.id);
    child.firstElementChild.title = `Highlight the partitions of ${of.id}`;
    text(child.firstElementChild.lastElementChild, count(owned.get(of.id) ?? 0));
  });
}

function drawMap() {
  const topics = Map.groupBy(view.partitions, of => of.topic);
  const make = ([topic]) => el('div', { class: 'topic' },
    el('h3', {}, el('span', {}, topic), ' ', el('span', { class: 'quiet' })),
    el('div', { role: 'listbox', class: 'cells', 'aria-label': `Partitions of ${topic}`, 'aria-orientation': 'horizontal' }));
  const worst = Math.max(1, ...view.partitions.map(of => of.it.get('lag') ?? 0));
  const tabbed = selected ?? view.partitions[0];
  keep(byId('map'), [...topics], ([topic]) => topic, make, (child, [, all]) => {
    const [title, cells] = child.children;
    text(title.lastElementChild, counted(all.length, 'partition'));
    cells.classList.toggle('small', all.length > 48);
    keep(cells, all, of => of.number, makeCell, (cell, of) => drawCell(cell, of, worst, tabbed));
  });
  if (view.partitions.length > 0) return;

  const why = view.group.has('read') ? 'No partitions: no member subscribes to an existing topic.' : 'No partition is known yet.';
  byId('map').append(el('p', { class: 'none quiet' }, why));
}

function makeCell({ topic, number }) {
  const cell = el('div', { role: 'option', class: 'cell' }, el('b', {}), el('i', {}, String(number)));
  return Object.assign(cell, { topic, number });
}

function drawCell(cell, of, worst, tabbed) {
  const { topic, number, it } = of;
  const member = it.get('member');
  const mark = view.marks.get(member);
  const state = it.get('state') ?? '';
  const byLag = it.has('share') || colour() === 'lag';
  const holder = holderOf(it, `${letter(mark)} ${member}`);
  const lag = it.get('lag');
  const heat = lag ? Math.ceil(8 * Math.sqrt(lag / worst)) : 0;
  const picked = same(selected, of);
  const faint = lit !== null && lit !== member;
  const like = [holder, mark, state, byLag && heat, byLag && lag, picked, same(tabbed, of), faint].join('|');
  if (cell.like === like) return;
  cell.like = like;
  const its = byLag ? { class: 'heat', '--heat': heat } : look(mark);
  cell.className = ['cell', its.class, state && `is-${state}`, faint && 'faint'].filter(Boolean).join(' ');
  cell.style.setProperty('--hue', its['--hue'] ?? 0);
  cell.style.setProperty('--heat', its['--heat'] ?? 0);
  cell.setAttribute('aria-selected', picked);
  cell.tabIndex = same(tabbed, of) ? 0 : -1;
  text(cell.firstElementChild, byLag ? tiny(lag) : member ? letter(mark) : '–');
  const words = `${topic} ${number}, ${holder}${state && state !== 'unowned' ? `, ${state}` : ''}`;
  cell.setAttribute('aria-label', words);
  cell.title = words;
}

export function drawDetail() {
  const panel = byId('detail');
  const of = selected && find(selected);
  if (!of) {
    if (panel.dataset.of !== '') panel.replaceChildren(el('h3', { id: 'detail-title' }, 'No partition selected'), el('p', { class: 'quiet' }, 'Select a partition in the map, or search by number, to see its state and progress.'));
    panel.dataset.of = '';
    return;
  }
  const { topic, number, it } = of;
  const name = JSON.stringify([topic, number]);
  if (panel.dataset.of !== name) {
    panel.dataset.of = name;
    pause = new PauseControl(redrawPage);
    const toRecord = el('button', { type: 'button', class: 'plain to-record', click: () => goToCard(find(selected)) }, 'Go to its record');
    // the buttons come before the facts, whose height changes
    panel.replaceChildren(el('h3', { id: 'detail-title' }, `${topic} ${number}`), pause.item, toRecord, el('dl', {}), el('div', { class: 'plot small' }));
    plot.place(panel.lastElementChild);
  }
  const at = view.group.get('at');
  if (it.has('lag') && (rows.at(-1)?.[0] ?? 0) < at) rows = [...rows.slice(1 - MOST_ROWS), [at, it.get('lag')]];
  keep(panel.querySelector('dl'), view.isStale ? staleFacts(it) : facts(it), ([title]) => title, ([title]) => el('div', {}, el('dt', {}, title), el('dd')), (row, [, value, is, mark]) => {
    const dd = row.lastElementChild;
    row.dataset.is = is ?? '';
    if (dd.like === value + mark) return;
    dd.like = value + mark;
    dd.replaceChildren(...[mark !== undefined && chip(mark, value), el('span', {}, value)].filter(Boolean));
  });
  pause.draw(view, of);
  panel.querySelector('.to-record').hidden = !hasActions || !it.has('held');
  plot.draw([{ rows, index: 1, name: 'lag' }], short);
}

/** What is left to say of a partition while the page is stale. */
function staleFacts(it) {
  const last = [it.get('state') ?? 'active', holderOf(it, it.get('member')), `lag ${lagOf(it)}`];
  return [['State', 'unknown: this page is stale', 'bad'], [`At ${lastHeard()}`, last.join(', ')]];
}

/** Why a partition's state is unknown. */
function whyUnknown(it) {
  if (view.group.has('last_read') && !it.has('member')) return 'the group cannot be read';
  const isSilent = view.group.get('members').get(it.get('member'))?.get('health') === 'silent';
  return isSilent ? 'its owner does not respond' : 'it is read in a process that this page cannot see';
}

function facts(it) {
  const member = it.get('member');
  const moves = trend(it.get('trend'));
  const lag = lagOf(it) + (moves.words ? `, ${moves.words}` : '');
  const state = it.get('state');
  const share = it.get('share');
  const nobody = hasUnknownOwner(it) ? 'unknown' : share ? 'no member' : 'none';
  const all = [share ? ['Read by', readers(it).map(id => letter(view.marks.get(id))).sort().join(', ') || nobody] : ['Owner', member || nobody, member ? '' : 'bad', view.marks.get(member)]];
  const host = view.group.get('members').get(member)?.get('host');
  if (host) all.push(['Host', host]);
  const thread = it.get('thread');
  if (thread) all.push(['Thread', thread.startsWith(`${member}-`) ? thread.slice(member.length + 1) : thread]);
  if (it.has('since')) all.push(['Since', `${clock(it.get('since'))}, for ${span(now() - it.get('since'))}`]);
  if (it.has('due')) all.push(['State', `delayed: its next record is due in ${span(it.get('due') - now())}`]);
  else if (state === 'unknown') all.push(['State', `unknown: ${whyUnknown(it)}`]);
  else all.push(['State', `${state || 'active'}${it.has('paused') && state !== 'paused' ? ', and paused' : ''}`, state ? 'bad' : '']);
  if (state && !['unknown', 'standstill'].includes(state) && share?.has('reporter')) all.push(['In member', share.get('reporter'), '', view.marks.get(share.get('reporter'))]);
  if (it.has('stands_at')) all.push(['Held', `at offset ${it.get('stands_at')}${it.has('stands_since') ? `, for ${span(now() - it.get('stands_since'))}` : ''}`, 'bad']);
  if (it.get('why')) all.push(['Reason', it.get('why'), 'bad']);
  all.push(['Rate', rateOf(it)]);
  all.push([it.has('acked') ? 'Lag, not handled' : 'Lag', lag, moves.is === 'growing' && it.get('lag') >= 100 && !it.has('due') ? 'warn' : '']);
  if (it.has('acked') && lagFromCommit(it) !== undefined) all.push(['Lag, not committed', `${count(lagFromCommit(it))}, as in troupe groups describe`]);
  if (it.has('lag_cause')) all.push(['Cause of lag', lagCauseOf(it), 'warn']);
  if (it.get('behind')) all.push(['Oldest record', span(it.get('behind') * 1000)]);
  if (member && it.has('lag')) all.push(['Age of lag', ageOf([it])]);
  if (it.has('acked')) all.push(['Handled up to', count(it.get('acked'))]);
  if (share?.has('locked')) all.push(...RECORDS.map(([title, name]) => [title, count(share.get(name))]));
  all.push(share ? ['Start offset', count(share.get('start'))] : ['Committed', count(it.get('committed'))], ['Log end', count(it.get('end'))]);
  if (it.has('durable')) all.push(...durableFacts(it.get('durable')));
  return all;
}
