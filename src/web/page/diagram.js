// @ts-check
// A member's actors as a diagram. Each arrow into an actor is its mailbox, and each arrow from or to a server is its requests.

import { count, el, fine, keep, short, text } from './dom.js';

/** @typedef {Map<string, any>} Fields */
/**
 * @typedef {object} Part A box or an arrow.
 * @property {'actor' | 'server' | 'arrow'} kind
 * @property {string} name The actor or the server, also for the arrow that belongs to it.
 * @property {string[]} lines
 * @property {string} mark Why the part needs attention, or empty.
 * @property {string} [title]
 */
/** @typedef {Part[]} Chain */
/**
 * @typedef {object} Lane Chains that all feed other chains.
 * @property {string} name
 * @property {Chain[]} sources
 * @property {Chain[]} targets
 */

/** The most rows of fetchers, and of streams. Those that need attention come first. */
const MOST_ROWS = 8;
/** The mean wait from which an arrow shows it. */
const NOTABLE_WAIT_MS = 100;
const WRITERS = ['writer', 'dead-letter-writer', 'direct-writer'];
const FETCHER = /^(broker|share)-fetcher/;

/** The name under which the page shows an actor. */
export const shownName = (/** @type {string} */ name) => (name === 'dead-letter-writer' ? 'writer' : name);

/** `3 ms`, `1.2 s`. */
export function duration(/** @type {number} */ ms) {
  if (ms < 1) return '< 1 ms';
  return ms < 1000 ? `${count(ms)} ms` : `${fine(ms / 1000)} s`;
}

/**
 * The server to which an actor sends its requests.
 * @param {string} name
 */
function serverOf(name) {
  if (name === 'zk-session') return 'ZooKeeper';
  if (FETCHER.test(name)) return `broker ${name.match(/\d+$/)?.[0]}`;
  if (name === 'topic-metadata' || WRITERS.includes(name)) return 'brokers';
  return 'group coordinator';
}

/**
 * `saturated`, `restarting`, `stopped`, or empty.
 * @param {Fields} member
 * @param {string} name
 * @returns {string}
 */
function markOf(member, name) {
  const stream = name.startsWith('handler/') ? member.get('streams').get(name.slice('handler/'.length)) : undefined;
  if (stream?.get('stopped')) return 'stopped';
  return member.get('actors').get(name).get('load')?.get('mark') ?? '';
}

/**
 * The arrow of an actor's mailbox, and its box.
 * @param {Fields} member
 * @param {string} name
 * @returns {Chain}
 */
function mailboxAndActor(member, name) {
  const actor = member.get('actors').get(name);
  const load = actor.get('load');
  const mark = markOf(member, name);
  const unit = name.startsWith('handler/') ? 'calls' : 'messages';
  const wait = load?.get('wait_ms') >= NOTABLE_WAIT_MS ? `, ${duration(load.get('wait_ms'))}` : '';
  const flow = [`${fine(load?.get('rate') ?? null)} ${unit}/s`, `${short(actor.get('waiting'))} waiting${wait}`];
  const busy = load ? `${load.get('busy_percent')}% busy` : 'not measured yet';
  const title = actor.has('panic') ? `Last panic: ${actor.get('panic')}` : undefined;

  return [
    { kind: 'arrow', name, lines: flow, mark: mark === 'saturated' ? mark : '' },
    { kind: 'actor', name, lines: [shownName(name), mark ? `${mark}, ${busy}` : busy], mark, title },
  ];
}

/**
 * The box of an actor's server, and the arrow of its requests.
 * @param {Fields} member
 * @param {string} name
 * @returns {Chain}
 */
function serverAndRequests(member, name) {
  const load = member.get('actors').get(name).get('load');
  const mark = load?.get('has_slow_server') ? 'slow' : '';
  const server = serverOf(name);
  const isAsked = load?.get('request_rate') > 0 || mark !== '';
  const flow = [`${fine(load?.get('request_rate') ?? null)} requests/s`, isAsked ? duration(load.get('response_ms')) : 'idle'];

  return [
    { kind: 'server', name: server, lines: mark ? [server, mark] : [server], mark },
    { kind: 'arrow', name: server, lines: flow, mark },
  ];
}

/**
 * An actor that passes on what its server sends. The arrow is taken, so the box shows the mailbox.
 * @param {Fields} member
 * @param {string} name
 * @returns {Chain}
 */
function source(member, name) {
  const [mailbox, actor] = mailboxAndActor(member, name);
  return [...serverAndRequests(member, name), { ...actor, lines: [...actor.lines, mailbox.lines.join(', ')] }];
}

/**
 * An actor that passes its messages on to a server. A committer reaches ZooKeeper through the session instead.
 * @param {Fields} member
 * @param {string} name
 * @returns {Chain}
 */
function sink(member, name) {
  const hasServer = member.get('actors').get(name).get('load')?.has('request_rate');
  return [...mailboxAndActor(member, name), ...(hasServer ? serverAndRequests(member, name).reverse() : [])];
}

/** @param {Chain[]} chains */
function mostUrgent(chains) {
  if (chains.length <= MOST_ROWS) return chains;
  const isCalm = (/** @type {Chain} */ chain) => Number(chain.every(part => !part.mark));
  return [...chains].sort((a, b) => isCalm(a) - isCalm(b)).slice(0, MOST_ROWS);
}

/**
 * @param {Fields} member
 * @param {boolean} isShare
 * @returns {Lane[]}
 */
function lanesOf(member, isShare) {
  /** @type {string[]} */
  const names = [...member.get('actors').keys()].sort((a, b) => a.localeCompare(b, 'en', { numeric: true }));
  const present = (/** @type {string[]} */ wanted) => wanted.filter(name => names.includes(name));
  const chain = (/** @type {string[]} */ wanted) => present(wanted).flatMap(name => mailboxAndActor(member, name));
  const sessions = [...present(['zk-session', 'group-session', 'topic-metadata']), ...names.filter(name => name.startsWith('share-session/'))];
  const streams = names.filter(name => name.startsWith('stream-queue/')).map(name => name.slice('stream-queue/'.length));

  // in a share group no record passes through the stream's actor, which only restarts the handler
  const recordPath = (/** @type {string} */ stream) => chain(isShare ? [`handler/${stream}`] : [`stream-queue/${stream}`, `handler/${stream}`]);
  const supervisors = ['consumer-system', 'group-reader', ...(isShare ? streams.map(stream => `stream-queue/${stream}`) : [])];

  return [
    { name: 'Group', sources: sessions.map(name => source(member, name)), targets: [chain(['rebalance-coordinator', 'fetcher-manager'])] },
    { name: 'Records', sources: names.filter(name => FETCHER.test(name)).map(name => source(member, name)), targets: streams.map(recordPath) },
    { name: 'Commits and output', sources: [], targets: present(['offset-committer', ...WRITERS]).map(name => sink(member, name)) },
    { name: 'Supervision', sources: [], targets: present(supervisors).map(name => chain([name])) },
  ].map(lane => ({ ...lane, targets: lane.targets.filter(parts => parts.length > 0) }))
    .filter(lane => lane.sources.length + lane.targets.length > 0);
}

/**
 * @param {Element} parent
 * @param {Chain[]} chains
 */
function drawChains(parent, chains) {
  const key = (/** @type {Chain} */ chain) => chain.find(part => part.kind === 'actor')?.name;

  keep(parent, chains, key, () => el('div', { class: 'chain' }), (/** @type {Element} */ row, /** @type {Chain} */ chain) => {
    const make = (/** @type {Part} */ part) => el('div', { class: part.kind, 'data-name': part.name });
    keep(row, chain, (/** @type {Part} */ part) => `${part.kind} ${part.name}`, make, drawPart);
  });
}

/**
 * @param {HTMLElement} element
 * @param {Part} part
 */
function drawPart(element, part) {
  element.dataset.mark = part.mark;
  element.title = part.title ?? '';
  keep(element, [...part.lines.keys()], String, () => el('span'), (/** @type {Element} */ line, /** @type {number} */ index) => text(line, part.lines[index]));
}

/**
 * Draws the actors of a member in this process. A member that is known only from a snapshot has no diagram.
 * @param {HTMLElement} parent
 * @param {Fields} member
 * @param {boolean} isShare
 */
export function drawDiagram(parent, member, isShare) {
  parent.hidden = !member.get('actors').has('consumer-system');
  if (parent.hidden) return;

  const make = (/** @type {Lane} */ lane) => el('div', { class: 'lane' }, el('h3', {}, lane.name, el('span', { class: 'quiet' })), el('div', { class: 'flow' }, el('div', { class: 'sources' }), el('div', { class: 'targets' })));

  keep(parent, lanesOf(member, isShare), (/** @type {Lane} */ lane) => lane.name, make, (/** @type {Element} */ element, /** @type {Lane} */ lane) => {
    const [heading, flow] = element.children;
    const [sources, targets] = [mostUrgent(lane.sources), mostUrgent(lane.targets)];
    const leftOut = lane.sources.length + lane.targets.length - sources.length - targets.length;

    text(heading.lastElementChild, leftOut ? ` and ${count(leftOut)} more rows, which the tables list` : '');
    drawChains(flow.children[0], sources);
    drawChains(flow.children[1], targets);
  });
}

/**
 * A sentence for each actor or server of a member that needs attention.
 * @param {string} id
 * @param {Fields} member
 * @returns {string[]}
 */
export function bottlenecksOf(id, member) {
  /** @type {Set<string>} */
  const sentences = new Set();

  for (const [name, actor] of member.get('actors')) {
    const load = actor.get('load');
    if (load?.has('mark')) sentences.add(`The actor ${shownName(name)} of ${id} is ${load.get('mark')}`);
    if (load?.get('has_slow_server')) sentences.add(`${id} gets slow responses from ${serverOf(name)}`);
  }
  return [...sentences];
}
