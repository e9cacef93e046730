// @ts-check
// What the details of a partition show of its durable state.

import { bytes, count, span } from './dom.js';

/** The share of its limit from which a member's state is marked. */
const NEARLY_FULL = 0.8;

/** @type {Record<string, string>} */
const WAITS = {
  input: 'the input that existed at its time',
  retry: 'its retry',
  resume: 'the partition to be resumed',
  output: 'earlier output to be stored',
  actor: 'the actor',
};

/**
 * The rows of title, value and mark.
 * @param {Map<string, any>} durable
 * @returns {string[][]}
 */
export function durableFacts(durable) {
  const rows = [['Durable state', `${count(durable.get('entries'))} entries, ${bytes(durable.get('bytes'))}`]];

  const limit = durable.get('max_bytes');
  if (limit > 0) {
    const used = durable.get('member_bytes');
    rows.push(['State of owner', `${bytes(used)} of ${bytes(limit)}, ${Math.floor((100 * used) / limit)}%`, used > NEARLY_FULL * limit ? 'warn' : '']);
  }

  if (durable.has('remaining')) rows.push(['Restore', `${count(durable.get('remaining'))} offsets left`]);
  if (durable.has('timer')) {
    const wait = WAITS[durable.get('waits_for')] ?? durable.get('waits_for');
    rows.push(['Due timer', `${durable.get('timer')} has waited ${span(durable.get('overdue') * 1000)} for ${wait}`, 'warn']);
  }

  if (durable.get('untimed')) rows.push(['Without record time', `${count(durable.get('untimed'))} records`, 'warn']);
  if (durable.get('changelog_lost')) rows.push(['Changelog', 'deleted or recreated: a restart loses the state', 'bad']);
  return rows;
}
