// @ts-check
// What a card shows of a record that holds up its partition.

import { bytes, clock, count, el } from './dom.js';

/** @typedef {{text: string, bytes: number, cut: boolean} | null} Preview */
/**
 * @typedef {object} Held The response of `actions/record`.
 * @property {string} why
 * @property {number} attempts
 * @property {number} next
 * @property {boolean} stopped
 * @property {boolean} [in_batch] Any record of its running batch may be at fault.
 * @property {boolean} [held] The record has no retry left, and the failure policy waits before it gives it up.
 * @property {boolean} [total] A rejected total holds up the partition, and no single record.
 * @property {number} [timer] The timer with this number fails, and no record.
 * @property {Preview} [key]
 * @property {Preview} [value]
 * @property {{key: Preview, value: Preview}[]} [headers]
 * @property {number} [header_count]
 * @property {number | null} [timestamp]
 * @property {string | null} [dead_letter_topic]
 * @property {string} [unread]
 */

/** @param {Held} held */
export function factsOf(held) {
  /** @type {[string, string | HTMLElement[]][]} */
  const rows = [['Error', [el('p', { class: 'error', tabindex: '0' }, held.why)]], ['Attempts', count(held.attempts)]];

  if (held.timestamp) rows.push(['Written', clock(held.timestamp)]);
  if (held.unread) rows.push(['Record', held.unread]);
  else rows.push(['Key', contentOf(held.key)], ['Value', contentOf(held.value)]);
  if (held.headers) rows.push(['Headers', headers(held.headers, held.header_count ?? 0)]);

  return el('dl', {}, rows.map(([title, value]) => el('div', {}, el('dt', {}, title), el('dd', {}, value))));
}

/** @param {Preview | undefined} field */
function contentOf(field) {
  if (!field) return [el('span', { class: 'quiet' }, 'none')];
  return [el('pre', { tabindex: '0' }, field.text), el('span', { class: 'quiet' }, `${bytes(field.bytes)}${field.cut ? ', shortened' : ''}`)];
}

/** @param {Preview} field */
export const inOneLine = field => (field ? `${field.text.replaceAll('\n', '\\n')}${field.cut ? '…' : ''}` : 'null');

/**
 * One line for each header.
 * @param {{key: Preview, value: Preview}[]} shown
 * @param {number} total
 */
function headers(shown, total) {
  if (total === 0) return [el('span', { class: 'quiet' }, 'none')];

  const lines = shown.map(header => `${inOneLine(header.key)}: ${inOneLine(header.value)}`);
  const more = total > shown.length ? `and ${count(total - shown.length)} more` : '';
  return [el('pre', { tabindex: '0' }, lines.join('\n')), el('span', { class: 'quiet' }, more)];
}
