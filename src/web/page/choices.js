// @ts-check
// The actions that an operator has for a record. Those that lose least come first.

import { inOneLine } from './preview.js';

/** @typedef {import('./actions.js').Choice} Choice */
/** @typedef {import('./preview.js').Held} Held */
/**
 * @typedef {object} Target A record that holds up its partition.
 * @property {import('./requests.js').Query} query Names the partition and the offset.
 * @property {string} place `orders 7 at offset 100`.
 * @property {Map<string, any>} fields Those of its partition.
 */

/** The most characters of an error in a question. */
const MAX_QUOTED = 200;

/**
 * @param {Target} target
 * @param {Held} held
 * @returns {Choice[]}
 */
export function choicesFor(target, held) {
  const { query, place } = target;

  if (held.timer !== undefined) {
    const question = `Skip the failing timer of ${place}? It will be deleted without another call.`;
    return [{ label: 'Skip timer', action: 'skip-timer', query: { ...query, timer: held.timer }, question, done: `The failing timer of ${place} is skipped.` }];
  }
  if (held.total) {
    const question = `Discard the rejected total of ${place}? Its records will be committed without it.`;
    return [{ label: 'Discard output', action: 'discard-output', query, question, done: `The rejected total of ${place} is discarded.` }];
  }

  if (held.in_batch) {
    const refusal = 'Any record of the batch may be at fault, so this one may be good. Retry them one by one first.';
    const done = 'The batch is cancelled, and its records are delivered one by one. The record that then hangs gets a card.';
    const others = [deadLetter(target, held), skip(target, held)].map(choice => ({ ...choice, refusal }));
    return [{ label: 'Retry one by one', action: 'retry', query, done }, ...others];
  }

  // Each button stays when it ceases to apply, or its neighbour would slide under the pointer.
  const choices = [retry(target, held.stopped), deadLetter(target, held), skip(target, held)];
  return held.held ? [...choices, giveUpHeld(target)] : choices;
}

/**
 * @param {Target} target
 * @param {boolean} isStopped
 * @returns {Choice}
 */
export function retry({ query, place, fields }, isStopped) {
  const choice = { label: 'Retry', action: 'retry', query, done: `${place} is being retried.` };

  if (fields.get('paused')) return { ...choice, refusal: 'The partition is paused, so nothing would be delivered. Select it under Partitions, and resume it first.' };
  if (!isStopped) return { ...choice, refusal: 'The partition is not stopped. It continues by itself once the cause has passed.' };
  return choice;
}

/**
 * The action for a partition that is stopped for its durable state. It can accept a wrong result, which `why` then names.
 * @param {Target} target
 * @returns {Choice}
 */
export function resumeState({ query: { offset, ...query }, fields }) {
  const name = `${query.topic} ${query.partition}`;
  const question = `Resume ${name} at offset ${offset}, and accept what that does to its state? It is stopped because ${fields.get('why')}.`;
  return { label: 'Resume', action: 'resume', query, question, done: `${name} is resumed.` };
}

/**
 * `orders 7 at offset 100, with the key alice`.
 * @param {Target} target
 * @param {Held} held
 */
const nameOf = ({ place }, { key }) => (key ? `${place}, with the key ${inOneLine(key)}` : place);

/**
 * A warning if the record has never failed, or only waits for a server.
 * @param {Target} target
 * @param {Held} held
 */
function doubtAbout({ fields }, held) {
  const isOutage = ['output_unstored', 'letter_unstored', 'decoder_waiting'].includes(fields.get('fault'));
  return isOutage || held.attempts === 0 ? ` The record itself may be good: ${held.why.slice(0, MAX_QUOTED)}.` : '';
}

/**
 * @param {Target} target
 * @param {Held} held
 * @returns {Choice}
 */
function deadLetter(target, held) {
  const topic = held.dead_letter_topic;
  const choice = { label: 'Dead-letter', action: 'dead-letter', query: target.query, done: `${target.place} is dead-lettered to ${topic}.` };

  if (held.unread) return { ...choice, refusal: `No dead letter can be made: ${held.unread}.` };
  if (!topic) return { ...choice, refusal: 'The member has no dead-letter topic. To get one, set troupe.actions.dead.letter.topic and restart it.' };

  const question = `Dead-letter ${nameOf(target, held)}? It goes to ${topic}, and the group will not handle it unless you redrive it.${doubtAbout(target, held)}`;
  return { ...choice, label: `Dead-letter to ${topic}`, question };
}

/**
 * @param {Target} target
 * @param {Held} held
 * @returns {Choice}
 */
function skip(target, held) {
  const { query, place } = target;
  const records = held.next - Number(query.offset) > 1 ? `the whole batch of ${place}, up to offset ${held.next - 1}` : nameOf(target, held);
  const question = `Skip ${records}? The group will never handle it, and no copy is kept.${doubtAbout(target, held)}`;
  return { label: 'Skip', action: 'skip', query: { ...query, next: held.next }, question, done: `${place} is skipped.` };
}

/**
 * @param {Target} target
 * @returns {Choice}
 */
function giveUpHeld({ query, place }) {
  const question = `Is ${place} a bad record, and no outage? Until a call succeeds, every failing record of its subscription will be given up.`;
  return { label: 'Give up held records', action: 'give-up-held', query, question, done: `${place} is given up after its next attempt.` };
}
