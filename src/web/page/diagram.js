// @ts-check
// A member's actors as a diagram. Each arrow into an actor is its mailbox, and each arrow from or to a server is its requests.

import { count, counted, el, fine, keep, short, text } from './dom.js';

/** @typedef {Map<string, any>} Fields */
/**
 * @typedef {object} Part A box, an arrow, or the chains that feed a shared actor.
 * @property {'actor' | 'server' | 'arrow' | 'feeders'} kind
 * @property {string} name The actor or the server, also for the arrow that belongs to it.
 * @property {string[]} lines
 * @property {string} mark Why the part needs attention, or empty.
 * @property {string} [title]
 * @property {Chain[]} [chains]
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
/** The most queues that are drawn before an actor that streams share. */
const MOST_FEEDERS = 4;
/** The mean wait from which an arrow shows it. */
const NOTABLE_WAIT_MS = 100;
const WRITERS = ['writer', 'dead-letter-writer', 'direct-writer'];

export const isFetcher = (/** @type {string} */ name) => /^(broker|share)-fetcher/.test(name);

/** The name under which the page shows an actor. */
export const shownName = (/** @type {string} */ name) => (name === 'dead-letter-writer' ? 'writer' : name);

/** Whether this is an actor of the application, which several streams may share. */
export const isSharedActor = (/** @type {string} */ name) => name.startsWith('actor/');

/** `3 ms`, `1.2 s`. */
export function duration(/** @type {number} */ ms) {
  if (ms < 1) return '< 1 ms';
  return ms < 1000 ? `${count(ms)} ms` : `${fine(ms / 1000)} s`;
}

/**
 * The server to which an actor sends its requests.
 * @param {string} name
 */
export function serverOf(name) {
  if (name === 'zk-session') return 'ZooKeeper';
  if (isFetcher(name)) return `broker ${name.match(/\d+$/)?.[0]}`;
  if (name === 'topic-metadata' || WRITERS.includes(name)) return 'brokers';
  return 'group coordinator';
}

/**
 * Whether the actor is a fetcher, and its broker throttles the member.
 * @param {Fields} member
 * @param {string} name
 */
export function throttles(member, name) {
  if (!isFetcher(name)) return false;
  return [...member.get('brokers')].some(([key, broker]) => broker.has('throttles') && serverOf(name) === `broker ${parseInt(key)}`);
}

/**
 * The streams that deliver their records to a handler, or to an actor that they share.
 * @param {Fields} member
 * @param {string} name
 * @returns {string[]}
 */
function streamsOf(member, name) {
  if (name.startsWith('handler/')) return [name.slice('handler/'.length)];
  if (!isSharedActor(name)) return [];
  return [...member.get('streams').keys()].filter(stream => sharedActorOf(member, stream) === name).sort(inOrder);
}

/**
 * @param {Fields} member
 * @param {string} stream
 * @returns {string | undefined}
 */
const sharedActorOf = (member, stream) => member.get('actors').get(`handler/${stream}`)?.get('shared');

/** Sorts `orders-2` before `orders-10`. */
export const inOrder = new Intl.Collator('en', { numeric: true }).compare;

/**
 * `saturated`, `restarting`, `stopped`, or empty.
 * @param {Fields} member
 * @param {string} name
 * @returns {string}
 */
function markOf(member, name) {
  if (streamsOf(member, name).some(stream => member.get('streams').get(stream)?.get('stopped'))) return 'stopped';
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
  const unit = name.startsWith('handler/') || isSharedActor(name) ? 'calls' : 'messages';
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
  const slow = load?.get('has_slow_server') ? 'slow' : '';
  const mark = throttles(member, name) ? 'throttling' : slow;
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

/**
 * The application, and the arrow of its own messages to a supervised actor.
 * @param {Fields | undefined} load The load of those messages.
 * @returns {Chain}
 */
function applicationAndMessages(load) {
  const name = 'application';
  const part = load ? `${load.get('busy_percent')}% of its time` : 'not measured yet';
  const flow = [`${fine(load?.get('rate') ?? null)} own messages/s`, part];

  return [
    { kind: 'server', name, lines: [name], mark: '' },
    { kind: 'arrow', name, lines: flow, mark: load?.get('overflows') ? 'dropping' : '' },
  ];
}

/**
 * An actor of the application, after the queues of the streams that share it. A supervised one has a second arrow.
 * @param {Fields} member
 * @param {string} name
 * @param {boolean} isShare
 * @returns {Chain}
 */
function sharedActor(member, name, isShare) {
  const streams = streamsOf(member, name);
  const queues = isShare ? [] : streams.map(stream => `stream-queue/${stream}`).filter(queue => member.get('actors').has(queue));
  const chains = mostUrgent(queues.map(queue => mailboxAndActor(member, queue)), MOST_FEEDERS);

  const [mailbox, actor] = mailboxAndActor(member, name);
  const fields = member.get('actors').get(name);
  const unanswered = fields.get('unanswered');
  const dropped = fields.get('own')?.get('dropped');
  if (streams.length > 1) actor.lines.push(`shared by ${count(streams.length)} streams`);
  if (chains.length < queues.length) actor.lines.push(`${count(chains.length)} of their queues are shown`);
  if (unanswered > 0) actor.lines.push(`${count(unanswered)} unanswered`);
  if (dropped > 0) actor.lines.push(`${counted(dropped, 'message')} dropped`);

  /** @type {Chain} */
  const feeders = chains.length > 0 ? [{ kind: 'feeders', name, lines: [], mark: '', chains }] : [];
  const application = fields.has('own') ? applicationAndMessages(fields.get('load')?.get('own')) : [];
  return [...feeders, mailbox, actor, ...application];
}

/**
 * @param {Chain[]} chains
 * @param {number} most
 */
function mostUrgent(chains, most = MOST_ROWS) {
  if (chains.length <= most) return chains;
  const isCalm = (/** @type {Chain} */ chain) => Number(chain.every(part => !part.mark));
  return [...chains].sort((a, b) => isCalm(a) - isCalm(b)).slice(0, most);
}

/**
 * @param {Fields} member
 * @param {boolean} isShare
 * @returns {Lane[]}
 */
function lanesOf(member, isShare) {
  /** @type {string[]} */
  const names = [...member.get('actors').keys()].sort(inOrder);
  const present = (/** @type {string[]} */ wanted) => wanted.filter(name => names.includes(name));
  const chain = (/** @type {string[]} */ wanted) => present(wanted).flatMap(name => mailboxAndActor(member, name));
  const sessions = [...present(['zk-session', 'group-session', 'topic-metadata']), ...names.filter(name => name.startsWith('share-session/'))];
  const streams = names.filter(name => name.startsWith('stream-queue/')).map(name => name.slice('stream-queue/'.length));

  // in a share group no record passes through the stream's actor, which only restarts the handler
  const recordPath = (/** @type {string} */ stream) => chain(isShare ? [`handler/${stream}`] : [`stream-queue/${stream}`, `handler/${stream}`]);
  const ownPaths = streams.filter(stream => !sharedActorOf(member, stream)).map(recordPath);
  const sharedPaths = names.filter(isSharedActor).map(name => sharedActor(member, name, isShare));
  const supervisors = ['consumer-system', 'group-reader', ...(isShare ? streams.map(stream => `stream-queue/${stream}`) : [])];

  return [
    { name: 'Group', sources: sessions.map(name => source(member, name)), targets: [chain(['rebalance-coordinator', 'fetcher-manager'])] },
    { name: 'Records', sources: names.filter(isFetcher).map(name => source(member, name)), targets: [...sharedPaths, ...ownPaths] },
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
  if (part.chains) return drawChains(element, part.chains);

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

    text(heading.lastElementChild, leftOut ? ` and ${counted(leftOut, 'more row')}, which the tables list` : '');
    drawChains(flow.children[0], sources);
    drawChains(flow.children[1], targets);
  });
}
