// @ts-check
// What slows the members down, and which lag each bottleneck explains. Like bottlenecks share one line.

import { inOrder, isFetcher, isSharedActor, serverOf, shownName, throttles } from './diagram.js';
import { count, counted, short } from './dom.js';

/** @typedef {import('./attention.js').View} View */
/** @typedef {import('./attention.js').Entry} Entry */
/** @typedef {import('./attention.js').Partition} Partition */
/** @typedef {Map<string, any>} Fields */
/**
 * @typedef {object} Finding An actor or a server that needs attention.
 * @property {string} kind A key of `KINDS`.
 * @property {string} name The actor or the server.
 * @property {string} member
 * @property {boolean} isBlocked The application's actor or handler is saturated, and its calls do not move.
 * @property {boolean} isSupervised Troupe restarts this actor of the application, so it never needs a replacement.
 */
/**
 * @typedef {object} Kind
 * @property {(name: string, member: string) => string} one
 * @property {(number: string, members: string) => string} many
 * @property {string} advice
 */

/** How many of its actors, servers or partitions a line names. */
const MOST_NAMES = 3;

/** The advice that replaces that for a saturated handler or actor, if it gets through no call. */
const BLOCKED_ADVICE = 'No call has ended lately: one hangs, blocks its thread or is very slow. Health names its record after troupe.handler.stuck.ms.';

/** The same for a supervised actor, in which one of the application's own messages may hang too. */
const BLOCKED_SUPERVISED_ADVICE = 'No call or message has ended lately: one hangs, blocks its thread or is very slow. The diagram shows whether the application\'s own messages take its time.';

/** The advice for a supervised actor, where it differs from that of the kind. */
const SUPERVISED_ADVICE = new Map([
  ['restarting', 'It has panicked or stopped, or its factory has failed. Troupe starts it again, and the waiting messages reach the new instance. The table of actors has the message of a panic.'],
  ['dropping', 'A panic or a stop has ended their calls, so those records run alone while the streams wait. With handle_shared instead of send_to, Troupe sees which record is the cause.'],
  ['saturated_actor', 'Its streams and the application\'s own messages share it, and the diagram shows the part of those messages. Shorten what takes its time, use handle_gathered_shared, or add members. Raise in_flight only if its calls await.'],
]);

/** Each cause of a lasting lag, in the words of a table. */
const CAUSES = new Map([
  ['restarting', 'restarting actor'],
  ['saturated_handler', 'saturated handler'],
  ['saturated_actor', 'saturated actor'],
  ['unacknowledged', 'delivered, not acknowledged'],
  ['slow_pulling', 'pulled slowly'],
  ['throttled', 'a broker\'s quota'],
  ['saturated_fetcher', 'saturated fetcher'],
  ['slow_server', 'slow broker'],
]);

/**
 * @param {string} state
 * @param {string} advice
 * @returns {Kind}
 */
const ofActors = (state, advice) => ({
  one: (name, member) => `The actor ${name} of ${member} is ${state}`,
  many: (number, members) => `${number} actors of ${members} are ${state}`,
  advice,
});

/** The kinds of bottleneck, the worst first. One that can explain a lag has the name of that cause. */
const KINDS = new Map(Object.entries(/** @type {Record<string, Kind>} */ ({
  restarting: ofActors('restarting', 'It has panicked or stopped. The table of actors has the message of a panic.'),
  dropping: ofActors('dropping messages without a reply', 'A panic or a stop has ended their calls, so those records run alone while the streams wait. A SyncArbiter loses a thread to each panic: replace it with replace_recipient.'),
  overflowing: ofActors('dropping the application\'s messages', '10,000 were waiting for its start, so later ones have failed. Troupe keeps starting it, and health names a start that fails or hangs.'),
  saturated_actor: ofActors('saturated', 'All its streams share it. Shorten its calls, send it batches, give each stream an actor of its own, or add members. More calls at once help only if they await, or if it is a pool.'),
  saturated_handler: ofActors('saturated', 'Add streams or members, raise in_flight, or use batches.'),
  saturated_fetcher: ofActors('saturated', 'Add members.'),
  saturated_troupe: ofActors('saturated', 'Give the member fewer partitions.'),
  throttled: {
    one: (name, member) => `A quota of ${name} throttles ${member}`,
    many: (number, members) => `Quotas of ${number} brokers throttle ${members}`,
    advice: 'Raise this client\'s consumer_byte_rate or request_percentage.',
  },
  slow_server: {
    one: (name, member) => `${member} gets slow responses from ${name}`,
    many: (number, members) => `${number} servers respond slowly to ${members}`,
    advice: 'Look at the server and at the network.',
  },
})));

/**
 * Why a partition's lag lasts, or empty if it does not.
 * @param {Fields} partition
 * @returns {string}
 */
export function lagCauseOf(partition) {
  const cause = partition.get('lag_cause');
  if (cause === undefined) return '';
  return (cause === 'state' ? partition.get('state') : CAUSES.get(cause)) ?? 'none known';
}

/**
 * A line for each kind of bottleneck, and for the lags that none of them explains.
 * @param {View} view
 * @returns {Entry[]}
 */
export function bottlenecksOf({ members, partitions }) {
  const findings = members.flatMap(({ id, member }) => findingsOf(id, member));
  const laggingFrom = (/** @type {string} */ cause) => partitions.filter(of => of.it.get('lag_cause') === cause);
  /** @type {Entry[]} */
  const entries = [];

  for (const [key, kind] of KINDS) {
    const found = findings.filter(finding => finding.kind === key);
    if (found.length === 0) continue;

    const lagging = laggingFrom(key);
    const effect = lagging.length > 0 ? `This causes ${lagOfAll(lagging)}. ` : '';
    entries.push({ is: 'warn', key, words: describe(kind, found), to: '#actors', note: effect + adviceFor(kind, found) });
  }

  const pulled = laggingFrom('slow_pulling');
  if (pulled.length > 0) {
    const words = `The application pulls too slowly, which causes ${lagOfAll(pulled)}`;
    entries.push({ is: 'warn', key: 'slow_pulling', words, to: '#laggards', note: 'Fetched records wait for its loop.' });
  }

  const unexplained = laggingFrom('unknown');
  if (unexplained.length > 0) {
    const words = `No cause is known for ${lagOfAll(unexplained)}`;
    const note = 'No handler or fetcher is saturated, and no broker is slow or throttles the fetches.';
    entries.push({ is: 'warn', key: 'unexplained', words, to: '#laggards', note });
  }
  return entries;
}

/**
 * The advice for findings of one kind. It has two parts if only some of their actors are supervised.
 * @param {Kind} kind
 * @param {Finding[]} findings
 */
function adviceFor(kind, findings) {
  const areBlocked = findings.every(finding => finding.isBlocked);
  const adviceOf = (/** @type {Finding} */ finding) => {
    if (areBlocked) return finding.isSupervised ? BLOCKED_SUPERVISED_ADVICE : BLOCKED_ADVICE;
    return (finding.isSupervised && SUPERVISED_ADVICE.get(finding.kind)) || kind.advice;
  };
  return [...new Set(findings.map(adviceOf))].join(' ');
}

/**
 * @param {string} id
 * @param {Fields} member
 * @returns {Finding[]}
 */
function findingsOf(id, member) {
  /** @type {Finding[]} */
  const findings = [];

  for (const [name, actor] of member.get('actors')) {
    // the actor that this stream shares with others stands for it
    if (actor.has('shared')) continue;

    const isSupervised = actor.has('own');
    const add = (/** @type {string} */ kind, /** @type {string} */ shown, isBlocked = false) => findings.push({ kind, name: shown, member: id, isBlocked, isSupervised });

    const load = actor.get('load');
    const ownLoad = load?.get('own');
    const hasCalls = isSharedActor(name) || name.startsWith('handler/');
    if (load?.get('mark') === 'restarting') add('restarting', shownName(name));
    if (load?.get('mark') === 'saturated') add(kindOfSaturated(name), shownName(name), hasCalls && load.get('rate') === 0 && !ownLoad?.get('rate'));
    if (load?.get('drops_messages')) add('dropping', name);
    if (ownLoad?.get('overflows')) add('overflowing', name);

    if (throttles(member, name)) add('throttled', serverOf(name));
    else if (load?.get('has_slow_server')) add('slow_server', serverOf(name));
  }
  return findings;
}

/** @param {string} name */
function kindOfSaturated(name) {
  if (isSharedActor(name)) return 'saturated_actor';
  if (name.startsWith('handler/')) return 'saturated_handler';
  return isFetcher(name) ? 'saturated_fetcher' : 'saturated_troupe';
}

/**
 * @param {Kind} kind
 * @param {Finding[]} findings
 */
function describe(kind, findings) {
  const names = [...new Set(findings.map(finding => finding.name))].sort(inOrder);
  const ids = [...new Set(findings.map(finding => finding.member))];
  const members = ids.length === 1 ? ids[0] : counted(ids.length, 'member');

  if (names.length === 1) return kind.one(names[0], members);
  return `${kind.many(count(names.length), members)}: ${listed(names)}`;
}

/**
 * `a lag of 15K in orders 0, orders 1, orders 2 and 5 more`.
 * @param {Partition[]} partitions
 */
function lagOfAll(partitions) {
  const lag = partitions.reduce((sum, of) => sum + of.it.get('lag'), 0);
  return `a lag of ${short(lag)} in ${listed(partitions.map(of => `${of.topic} ${of.number}`))}`;
}

/** @param {string[]} names */
function listed(names) {
  const rest = names.length - MOST_NAMES;
  return names.slice(0, MOST_NAMES).join(', ') + (rest > 0 ? ` and ${count(rest)} more` : '');
}
