// @ts-check
// What the page shows of a partition's durable state.

import { bytes, counted, span } from './dom.js';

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

/** For how many seconds a timer may wait for a source before that needs attention. */
const LONG_WAIT = 15;

/**
 * With a disk, the limit is that of a cache, which may be full.
 * @param {Map<string, any>} durable
 * @returns {boolean}
 */
function isNearlyFull(durable) {
  const limit = durable.get('max_bytes');
  return limit > 0 && !durable.has('disk_bytes') && durable.get('member_bytes') > NEARLY_FULL * limit;
}

/**
 * What needs attention about a partition's durable state, although its member is healthy. Warnings with one key are the same.
 * @param {string} topic
 * @param {Map<string, any>} partition
 * @returns {{is: 'bad' | 'warn', key: string, words: string}[]}
 */
export function durableWarnings(topic, partition) {
  /** @type {ReturnType<typeof durableWarnings>} */
  const warnings = [];
  const durable = partition.get('durable');
  if (!durable) return warnings;

  if (durable.get('changelog_lost')) {
    warnings.push({ is: 'bad', key: `changelog ${topic}`, words: `The changelog of ${topic} was deleted or recreated, so a restart loses its state` });
  }

  if (isNearlyFull(durable)) {
    const share = durable.get('member_bytes') / durable.get('max_bytes');
    const words = `The durable state of ${topic} takes ${Math.floor(100 * share)}% of a member's limit; raise Changelog::max_bytes, or add members`;
    warnings.push({ is: 'warn', key: `full ${topic}`, words });
  }

  if (durable.has('source') && durable.get('overdue') >= LONG_WAIT) {
    warnings.push({ is: 'warn', key: `source ${topic}`, words: `The timers of ${topic} wait for ${durable.get('source')}` });
  }
  return warnings;
}

/**
 * The rows of title, value and mark.
 * @param {Map<string, any>} durable
 * @returns {string[][]}
 */
export function durableFacts(durable) {
  const hasDisk = durable.has('disk_bytes');
  const size = hasDisk ? `${bytes(durable.get('disk_bytes'))} on disk` : bytes(durable.get('bytes'));
  const rows = [['Durable state', `${counted(durable.get('entries'), 'entry', 'entries')}, ${size}`]];

  if (hasDisk) {
    const hits = durable.has('hit_percent') ? `, ${durable.get('hit_percent')}% hits` : '';
    rows.push(['Cache', `${bytes(durable.get('bytes'))}${hits}`]);
  }
  if (durable.get('disk_behind')) rows.push(['Disk', 'delivery waits for a checkpoint', 'warn']);

  const limit = durable.get('max_bytes');
  if (limit > 0) {
    const used = durable.get('member_bytes');
    const share = `${bytes(used)} of ${bytes(limit)}, ${Math.floor((100 * used) / limit)}%`;
    rows.push([hasDisk ? 'Caches of owner' : 'State of owner', share, isNearlyFull(durable) ? 'warn' : '']);
  }

  if (durable.has('remaining')) rows.push(['Restore', `${counted(durable.get('remaining'), 'offset')} left`]);
  if (durable.has('timer')) {
    const wait = durable.get('source') ?? WAITS[durable.get('waits_for')] ?? durable.get('waits_for');
    rows.push(['Due timer', `${durable.get('timer')} has waited ${span(durable.get('overdue') * 1000)} for ${wait}`, 'warn']);
  }

  if (durable.get('untimed')) rows.push(['Without record time', counted(durable.get('untimed'), 'record'), 'warn']);
  if (durable.get('changelog_lost')) rows.push(['Changelog', 'deleted or recreated: a restart loses the state', 'bad']);
  return rows;
}
