// @ts-check
// The list of what needs attention, the worst first. A fault appears once, and nothing is claimed about what is unknown.

import { bottlenecksOf } from './bottlenecks.js';
import { showsRecordOf } from './cards.js';
import { byId, clock, count, counted, el, fine, isSeen, keep, letter, linkTo, span, text } from './dom.js';
import { durableWarnings } from './durable.js';
import { now } from './live.js';
import { endedPauses } from './pauses.js';
import { readers, risksOf } from './share.js';

/** @typedef {Map<string, any>} Fields */
/** @typedef {{topic: string, number: number, it: Fields}} Partition */
/** @typedef {{id: string, member: Fields, mark: number}} Member */
/** @typedef {{key: string, isStale: boolean, group: Fields, members: Member[], partitions: Partition[], samples: (number | null)[][], marks: Map<string, number>}} View */
/** @typedef {{kind: string, topic?: string, partition?: number, text: string, advice?: string}} Fault */
/**
 * @typedef {object} Entry
 * @property {'bad' | 'warn' | 'good' | 'unknown'} is
 * @property {string} key Stays the same while the words change, so that a link keeps its focus.
 * @property {string} words
 * @property {string} [ofMany] What is said about many members with this problem: `are not responding`.
 * @property {string} [to] The target of its link.
 * @property {string} [note] A second line: who reports it, and what to do.
 */

/** More entries of one kind are summarised. */
const MOST_OF_KIND = 2;
/** How long skipped and dead-lettered records are reported, in milliseconds. */
const RECENT = 60000;

/** The message for each partition state, the worst first. */
const SAYS = new Map(Object.entries(/** @type {Record<string, (name: string) => string>} */ ({
  stuck: name => `The handler of ${name} is stuck`,
  failed: name => `${name} has failed and is stopped`,
  unreadable: name => `${name} has an unreadable record`,
  blocked: name => `${name} is waiting for a write`,
  stalled: name => `${name} makes no progress`,
  suspended: name => `${name} is suspended: the lease has expired`,
  unowned: name => `${name} has no owner`,
  standstill: name => `${name} stands still`,
  waiting: name => `${name} is waiting`,
  paused: name => `${name} is paused`,
  retrying: name => `${name} is retrying the record`,
  rebalancing: name => `${name} is rebalancing`,
})));

/** The states that are errors; the others are warnings. */
export const BAD = ['stuck', 'failed', 'unreadable', 'blocked', 'stalled', 'suspended', 'unowned'];

/** @param {View} view */
export function drawAttention(view) {
  const entries = view.group.has('ended') ? [] : problemsOf(view);
  if (view.isStale) entries.unshift({ is: 'bad', key: 'stale', words: 'The current state is unknown, because this page is stale.' });
  const isCalm = entries.length === 0;
  if (isCalm) entries.push(reassurance(view));

  const list = /** @type {HTMLElement} */ (byId('attention'));
  list.parentElement?.classList.toggle('calm', isCalm);
  text(byId('attention-title'), isCalm ? 'Status' : 'Needs attention');

  keep(list, entries, (/** @type {Entry} */ entry) => `${entry.is} ${entry.key}`, makeItem, (/** @type {Element} */ item, /** @type {Entry} */ entry) => {
    const [words, note, toggle] = /** @type {HTMLElement[]} */ ([...item.children]);
    text(words, entry.words);
    text(note, entry.note ?? '');
    if (entry.to) words.setAttribute('href', entry.to);
    toggle.hidden = toggle.ariaExpanded === 'false' && [words, note].every(part => part.scrollHeight <= part.clientHeight + 1);
  });
}

/**
 * An entry shows only its first lines until it is expanded, or one long error would hide the other problems.
 * @param {Entry} entry
 */
function makeItem(entry) {
  const expand = () => {
    const isExpanded = item.classList.toggle('expanded');
    toggle.ariaExpanded = String(isExpanded);
    text(toggle, isExpanded ? 'Show less' : 'Show all');
  };
  const toggle = el('button', { type: 'button', class: 'more-text', 'aria-expanded': 'false', click: expand }, 'Show all');
  const item = el('li', { 'data-is': entry.is }, el(entry.to ? 'a' : 'span', { class: 'words' }), el('p', { class: 'quiet' }), toggle);
  return item;
}

/**
 * @param {View} view
 * @returns {Entry[]}
 */
function problemsOf(view) {
  const entries = [
    ...ofPartitions(view),
    ...ofFaults(view),
    ...ofMembers(view),
    ...ofEndedPauses(view),
    ...ofDurableState(view),
    ...bottlenecksOf(view),
    ...ofGivenUpRecords(view),
    ...ofGroup(view),
    ...ofPeers(view.group),
  ];
  return [...entries.filter(entry => entry.is === 'bad'), ...entries.filter(entry => entry.is !== 'bad')];
}

/**
 * What the page says if it has found no problem.
 * @param {View} view
 * @returns {Entry}
 */
function reassurance({ group, members, partitions }) {
  if (group.has('ended')) return { is: 'good', key: 'ended', words: 'All consumers in this process have shut down.' };

  const unseenMembers = members.filter(of => !isSeen(of.member)).length;
  const unknown = partitions.filter(of => of.it.get('state') === 'unknown').length + group.get('left_out');
  const isGroupKnown = group.has('read') || group.has('groupless');

  if (isGroupKnown && unseenMembers === 0 && unknown === 0) {
    const active = partitions.some(of => of.it.has('due')) ? 'active or delayed' : 'active';
    return { is: 'good', key: 'all', words: `No problems: all partitions are ${active}, no handler is stuck, and all sessions are connected.` };
  }

  const seen = members.some(of => of.member.has('peer')) ? 'this process or its peers' : 'this process';
  const unseen = [unseenMembers > 0 && counted(unseenMembers, 'other member'), unknown > 0 && counted(unknown, 'partition')];
  const rest = isGroupKnown ? `The state of ${unseen.filter(Boolean).join(' and of ')} is unknown.` : 'Other processes are unknown.';
  const note = group.has('peers') ? '' : 'To see them here, name their dashboards with Dashboard::with_peers.';
  return { is: 'unknown', key: 'some', words: `No fault in ${seen}. ${rest}`, note };
}

/**
 * `B (billing_b on app2)`.
 * @param {View} view
 * @param {string} id
 */
function nameOf({ group, marks }, id) {
  const host = group.get('members').get(id)?.get('host');
  return `${letter(marks.get(id))} (${id}${host ? ` on ${host}` : ''})`;
}

/**
 * The member that has reported a partition's state.
 * @param {Partition} partition
 * @returns {string | undefined}
 */
const reporterOf = ({ it }) => it.get('share')?.get('reporter') ?? it.get('member');

/**
 * @param {View} view
 * @returns {Entry[]}
 */
function ofPartitions(view) {
  // a summary must name the record that has stopped a stream
  const isBystander = (/** @type {Partition} */ of) => Number(of.it.get('fault') === 'stream_stopped');

  return [...SAYS.keys()].flatMap(state => {
    const inState = view.partitions.filter(of => of.it.get('state') === state);
    const entries = inState.sort((a, b) => isBystander(a) - isBystander(b)).map(of => ofPartition(view, of, state));
    return summarised(entries, `${count(entries.length)} partitions are ${state === 'standstill' ? 'at a standstill' : state}`);
  });
}

/**
 * Replaces many entries with the first of them, after a `summary`.
 * @param {Entry[]} entries
 * @param {string} summary
 * @returns {Entry[]}
 */
function summarised(entries, summary) {
  if (entries.length <= MOST_OF_KIND) return entries;
  return [{ ...entries[0], words: `${summary}. The first: ${entries[0].words}` }];
}

/**
 * @param {View} view
 * @param {Partition} partition
 * @param {string} state
 * @returns {Entry}
 */
function ofPartition(view, partition, state) {
  const { topic, number, it } = partition;
  const at = it.has('stands_at') ? ` at offset ${it.get('stands_at')}` : '';
  const since = it.has('stands_since') ? ` for ${span(now() - it.get('stands_since'))}` : '';
  const cause = causeOf(view, partition, state);
  const reporter = state === 'standstill' ? undefined : reporterOf(partition);

  return {
    is: BAD.includes(state) ? 'bad' : 'warn',
    key: `${state} ${topic} ${number}`,
    words: `${SAYS.get(state)?.(`${topic} ${number}`)}${at}${since}${cause ? `: ${cause}` : ''}`,
    to: linkTo(partition),
    note: noteOf(view, reporter, adviceFor(partition)),
  };
}

/**
 * @param {Partition} partition
 * @returns {string | undefined}
 */
function adviceFor({ it }) {
  if (it.get('paused') && it.get('state') === 'failed' && it.has('advice')) return `the partition is paused too, so resume it before a retry; ${it.get('advice')}`;
  if (it.get('fault') === 'handler_stuck' && it.has('held')) return `${it.get('advice')}; with actions, the record's card can free the partition`;
  return it.get('advice');
}

/**
 * @param {View} view
 * @param {Partition} partition
 * @param {string} state
 * @returns {string | undefined}
 */
function causeOf(view, partition, state) {
  const { it } = partition;

  if (state === 'standstill' && it.has('share')) {
    const names = readers(it).map((/** @type {string} */ id) => nameOf(view, id));
    return `it has lag, and its start offset does not move; check its readers ${names.join(', ')}`;
  }
  if (state === 'standstill') {
    const symptom = it.has('committed') ? 'it has lag, and its commit does not move' : 'its log is not empty, and it has no commit';
    return `${symptom}; check its owner ${nameOf(view, it.get('member'))}`;
  }

  // the record's card, or the entry of the record that has stopped the stream, has the error
  if (showsRecordOf(partition)) return undefined;
  return it.get('fault') === 'stream_stopped' ? 'a record of another partition has stopped their stream' : it.get('why');
}

/**
 * @param {View} view
 * @param {string | undefined} member
 * @param {string | undefined} advice
 */
function noteOf(view, member, advice) {
  const place = member && view.members.length > 1 ? `Member ${nameOf(view, member)}.` : '';
  const sentence = advice ? `${advice[0].toUpperCase()}${advice.slice(1)}.` : '';
  return [sentence, place].filter(Boolean).join(' ');
}

/**
 * The faults that are not the state of a partition.
 * @param {View} view
 * @returns {Entry[]}
 */
function ofFaults(view) {
  /** @type {Map<string, Entry[]>} */
  const byKind = new Map();

  for (const { id, member } of view.members) {
    for (const fault of /** @type {Fault[]} */ (member.get('faults') ?? [])) {
      const fields = view.group.get('topics').get(fault.topic)?.get(String(fault.partition));
      const isState = fields?.get('fault') === fault.kind && reporterOf({ topic: '', number: 0, it: fields }) === id;
      if (isState) continue;

      const key = `${id} ${fault.kind} ${fault.topic} ${fault.partition}`;
      const entries = byKind.get(fault.kind) ?? [];
      entries.push({ is: 'bad', key, words: fault.text, to: '#members', note: noteOf(view, id, fault.advice) });
      byKind.set(fault.kind, entries);
    }
  }
  return [...byKind.values()].flatMap(entries => summarised(entries, 'Many faults are of one kind'));
}

/**
 * @param {View} view
 * @returns {Entry[]}
 */
function ofEndedPauses(view) {
  const entries = endedPauses(view);
  return summarised(entries, `${count(entries.length)} pauses have ended`);
}

/**
 * Each warning about durable state once, with a link to a partition that has it.
 * @param {View} view
 * @returns {Entry[]}
 */
function ofDurableState(view) {
  const entries = view.partitions.flatMap(of => durableWarnings(of.topic, of.it).map(warning => ({ ...warning, to: linkTo(of) })));
  return [...new Map(entries.map(entry => [entry.key, entry])).values()];
}

/**
 * @param {View} view
 * @returns {Entry[]}
 */
function ofMembers(view) {
  const entries = view.members.flatMap(member => ofMember(view, member));

  return [...new Set(entries.map(entry => entry.ofMany))].flatMap(problem => {
    const alike = entries.filter(entry => entry.ofMany === problem);
    return summarised(alike, `${count(alike.length)} members ${problem}`);
  });
}

/**
 * @param {View} view
 * @param {Member} of
 * @returns {Entry[]}
 */
function ofMember({ group }, { id, member }) {
  /** @type {Entry[]} */
  const entries = [];

  if (member.get('health') === 'silent') entries.push({ is: 'bad', key: `silent ${id}`, words: `${id} is not responding`, ofMany: 'are not responding', to: '#members' });

  const risk = riskOfSession(group, member);
  if (risk) entries.push({ is: 'bad', key: `session ${id}`, words: `${id} ${risk}`, ofMany: 'may lose their sessions', to: '#members' });

  const writer = member.get('writer');
  if (writer?.has('error') && writer.get('unstored_records')) {
    entries.push({ is: 'warn', key: `writer ${id}`, words: `The writer of ${id} has unstored records: ${writer.get('error')}`, ofMany: 'have unstored records', to: '#actors' });
  }

  if (member.get('error')) entries.push({ is: 'warn', key: `error ${id}`, words: `${id}: ${member.get('error')}`, ofMany: 'have an error', to: '#members' });

  const givenUp = member.get('given_up');
  if (member.has('peer') && group.get('at') - givenUp?.get('at') < RECENT) {
    const words = `${id} has skipped or dead-lettered records in the last minute. The last cause: ${givenUp.get('why')}`;
    entries.push({ is: 'warn', key: `given up ${id}`, words, ofMany: 'have given up records', to: '#actors' });
  }
  return entries;
}

/**
 * @param {Fields} group
 * @param {Fields} member
 * @returns {string | undefined}
 */
function riskOfSession(group, member) {
  const session = member.get('session');
  if (!session) return undefined;

  const state = session.get('state');
  if (!session.has('lease')) return state === 'connected' ? undefined : `has no connected session with the group coordinator: ${state}`;

  if (state !== 'connected') {
    const left = session.get('lease') - (now() - group.get('at'));
    return `is about to lose its session: ${state}, ${left > 0 ? `${span(left)} of its lease left` : 'its lease has expired'}`;
  }

  if (session.get('lease') >= session.get('timeout') / 3) return undefined;
  const overdue = member.has('membership') ? 'heartbeats or commits' : 'heartbeats';
  return `is about to lose its session: ${overdue} are overdue, ${(session.get('lease') / 1000).toFixed(1)} s of its lease left`;
}

/**
 * The rate and the last cause of the records that this process has dead-lettered or skipped in the last minute.
 * @param {View} view
 * @returns {Entry[]}
 */
function ofGivenUpRecords({ group, samples }) {
  const columns = [{ index: 8, verb: 'dead-lettered' }, { index: 9, verb: 'skipped' }];

  return columns.flatMap(({ index, verb }) => {
    const rows = samples.filter(row => Number(row[0]) > group.get('at') - RECENT && row[index] !== null);
    const rate = rows.reduce((sum, row) => sum + Number(row[index]), 0) / rows.length;
    if (!(rate > 0)) return [];

    const amount = rate < 0.1 ? 'under 0.1' : fine(rate);
    const words = `Records were ${verb} in the last minute, ${amount} per second. The last cause: ${group.get('given_up')?.get('why')}`;
    return [{ is: 'warn', key: verb, words, to: '#handlers' }];
  });
}

/**
 * @param {View} view
 * @returns {Entry[]}
 */
function ofGroup({ group, partitions }) {
  /** @type {(words: string) => Entry} */
  const warning = words => ({ is: 'warn', key: words, words });
  const missing = group.get('missing_for_letters').map((/** @type {string} */ topic) => warning(`The topic ${topic} does not exist, or an ACL hides it`));
  const unread = group.get('unread').map((/** @type {string} */ error) => warning(`Part of the group could not be read: ${error}`));
  const entries = [...summarised(missing, `${count(missing.length)} topics are missing`), ...summarised(unread, `${count(unread.length)} reads have failed`)];

  if (group.has('last_read') && !group.has('read')) {
    const words = `The group could not be read since ${clock(group.get('last_read'))}, so its other members and their partitions are unknown`;
    entries.push({ is: 'bad', key: 'unread', words, note: 'Check that its brokers, or ZooKeeper, are running and reachable.' });
  }
  if (group.get('unheard') > 0) {
    entries.push({ is: 'bad', key: 'unheard', words: `This page lacks ${counted(group.get('unheard'), 'member')} of this process that never responded` });
  }

  /** @type {string[]} */
  const risks = group.has('share') ? risksOf(group.get('share'), partitions).map(String) : [];
  return [...entries, ...risks.map(words => ({ ...warning(words), to: '#share-settings' }))];
}

/**
 * @param {Fields} group
 * @returns {Entry[]}
 */
function ofPeers(group) {
  /** @type {[string, Fields][]} */
  const peers = [...group.get('peers') ?? []];
  const unknown = peers.filter(([, peer]) => peer.get('state') === 'unknown');

  const entries = unknown.map(([name, peer]) => /** @type {Entry} */ ({ is: 'warn', key: `peer ${name}`, words: `The peer at ${name} is unknown: ${peer.get('why')}` }));
  return summarised(entries, `${count(entries.length)} peers are unknown`);
}
