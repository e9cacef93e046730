// @ts-check
// The button that pauses a partition, and the warning when such a pause has ended without a resume.
//
// Only its owner knows of a pause, so a restart leaves no trace of it on any server. The browser's tab remembers it.

import { ActionRow } from './actions.js';
import { clock, el, linkTo, text } from './dom.js';
import { isUnlocked, queryOf } from './requests.js';

/** @typedef {import('./attention.js').View} View */
/** @typedef {import('./requests.js').Partition} Partition */
/**
 * @typedef {object} Pause An operator's pause that the page has seen.
 * @property {string} group
 * @property {string} topic
 * @property {number} number
 * @property {string} claim See `claimOf`.
 * @property {boolean} wasHere The owner was in the page's own process.
 * @property {number} [endedAt]
 */

const LIFETIME = 'A pause lasts until you resume it, or until the member restarts or loses the partition.';
/** How long an ended pause is reported, in milliseconds. */
const REPORTED_FOR = 30 * 60000;
/** How long after a success the button ignores clicks, which would undo it. */
const SECOND_CLICK = 3000;
const STORAGE_KEY = `troupe-pauses ${location.pathname}`;

/** @type {Pause[]} */
let pauses = load();

/** The pause button of one partition. */
export class PauseControl {
  item;

  #row;
  /** The action that has succeeded, until a sample shows it. */
  #awaited = '';
  #succeededAt = 0;

  /** @param {() => void} redraw */
  constructor(redraw) {
    this.#row = new ActionRow(done => {
      this.#awaited = done?.action ?? '';
      this.#succeededAt = done ? Date.now() : 0;
      redraw();
    });
    this.item = el('div', { class: 'pause' }, this.#row.buttons, this.#row.outcome, el('p', { class: 'quiet' }, LIFETIME));
  }

  /**
   * @param {View} view
   * @param {Partition} partition
   */
  draw({ group }, partition) {
    const query = queryOf(group, partition);
    const choice = partition.it.get('paused') ? { label: 'Resume', action: 'resume', query, done: 'Resumed.' } : { label: 'Pause', action: 'pause', query, done: 'Paused.' };

    if (choice.action !== this.#awaited) {
      // "Paused." would outlast a pause that ends by itself
      if (!this.#awaited && !this.#row.isBusy && this.#row.outcome.textContent === choice.done) text(this.#row.outcome, '');
      this.#awaited = '';
    }

    this.item.hidden = !isUnlocked();
    this.#row.draw([choice], this.#awaited !== '' || Date.now() - this.#succeededAt < SECOND_CLICK);
  }
}

/**
 * Notes the pauses that have begun or ended, and returns a warning for each that has ended with its claim.
 * @param {View} view
 * @returns {import('./attention.js').Entry[]}
 */
export function endedPauses(view) {
  const group = view.group.get('group');
  const before = JSON.stringify(pauses);

  pauses = pauses.flatMap(pause => (pause.group === group ? followed(view, pause) : [pause]));
  for (const partition of view.partitions.filter(of => of.it.has('paused_by_operator'))) {
    const { topic, number, it } = partition;
    const isKnown = pauses.some(pause => pause.group === group && pause.topic === topic && pause.number === number);
    if (!isKnown) pauses.push({ group, topic, number, claim: claimOf(partition), wasHere: !it.has('peer') });
  }
  if (JSON.stringify(pauses) !== before) save();

  return pauses.filter(pause => pause.group === group && pause.endedAt).map(pause => ({
    is: 'warn',
    key: `pause ${pause.topic} ${pause.number}`,
    words: `The pause of ${pause.topic} ${pause.number} has ended at ${clock(pause.endedAt)}, because its member has restarted or lost the partition`,
    to: linkTo(pause),
    note: 'Its records are delivered again. Pause it again if they must wait.',
  }));
}

/** Changes when a partition gets a new owner, or its owner claims it again. */
function claimOf(/** @type {Partition} */ { it }) {
  return JSON.stringify([it.get('share')?.get('reporter') ?? it.get('member'), it.get('since')]);
}

/**
 * The pause as it is now, or nothing if it needs no warning any more.
 * @param {View} view
 * @param {Pause} pause
 * @returns {Pause[]}
 */
function followed({ group, partitions }, pause) {
  const partition = partitions.find(of => of.topic === pause.topic && of.number === pause.number);
  const now = group.get('at');

  if (partition?.it.get('paused')) return [{ ...pause, claim: claimOf(partition), endedAt: undefined }];
  if (pause.endedAt) return now - pause.endedAt < REPORTED_FOR ? [pause] : [];

  // a peer that gives no report may still hold its pause
  if (!partition || (!pause.wasHere && ['unknown', 'standstill'].includes(partition.it.get('state')))) return [pause];

  const [member] = JSON.parse(pause.claim);
  const isResumed = partition.it.has('share') ? group.get('members').has(member) : claimOf(partition) === pause.claim;
  return isResumed ? [] : [{ ...pause, endedAt: now }];
}

/** @returns {Pause[]} */
function load() {
  try {
    return JSON.parse(sessionStorage.getItem(STORAGE_KEY) ?? '[]');
  } catch {
    // storage may be forbidden
    return [];
  }
}

function save() {
  try {
    sessionStorage.setItem(STORAGE_KEY, JSON.stringify(pauses));
  } catch { /* the pauses are then remembered until a reload */ }
}
