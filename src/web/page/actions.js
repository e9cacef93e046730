// @ts-check
// A row of buttons for an operator's actions, and the line below it that reports the last one.

import { el, keep, text } from './dom.js';
import { isStale } from './live.js';
import { isUnlocked, reason, request } from './requests.js';

/**
 * @typedef {object} Choice What one button does.
 * @property {string} label
 * @property {string} action The route below `actions`.
 * @property {import('./requests.js').Query} query
 * @property {string} done What is said after a success.
 * @property {string} [question] The operator must confirm this, because the action cannot be undone.
 * @property {string} [refusal] Why the action does not apply now.
 */

const CALL_MAY_FINISH = 'Its call could not be cancelled. It may yet finish, so the record may be handled too. Until then the call keeps its place in its stream; if it never ends, restart the member.';
export const LETTER_IS_PENDING = 'The letter is not stored yet, because it waits for a transaction. If this lasts, resume the partition if it is paused, or look under Needs attention. A restart before that brings the record back.';

/**
 * @param {Element} place
 * @param {'good' | 'warn' | 'bad' | ''} is
 * @param {string} words
 */
export function say(place, is, words) {
  place.setAttribute('data-is', is);
  text(place, words);
}

/** Buttons that keep their places and their focus, and of which only one acts at a time. */
export class ActionRow {
  buttons = el('div', { class: 'buttons' });
  outcome = el('p', { class: 'outcome', role: 'status' });

  /** @type {Choice[]} */
  #choices = [];
  #isBusy = false;
  #isClosed = false;
  #onEnd;

  /** @param {(done: Choice | null) => void} onEnd Gets the choice if its action has succeeded. */
  constructor(onEnd) {
    this.#onEnd = onEnd;
  }

  get isBusy() {
    return this.#isBusy;
  }

  /**
   * @param {Choice[]} choices
   * @param {boolean} isClosed No button acts or answers, so that a second click leaves the outcome alone.
   */
  draw(choices, isClosed) {
    this.#choices = choices;
    this.#isClosed = isClosed;

    // A button is known by its place, so Resume takes over the focus of Pause.
    const make = (/** @type {number} */ index) => el('button', {
      type: 'button',
      class: 'plain',
      click: (/** @type {MouseEvent} */ event) => this.#click(index, event),
      keydown: ignoreHeldEnter,
    });
    keep(this.buttons, [...choices.keys()], String, make, (/** @type {HTMLElement} */ button, /** @type {number} */ index) => {
      const choice = choices[index];
      const isOffered = !isClosed && !this.#isBusy && !refusalOf(choice);

      text(button, choice.label);
      // unlike `disabled`, this keeps the focus
      button.ariaDisabled = String(!isOffered);
      button.dataset.action = isOffered ? choice.action : '';
    });
  }

  /**
   * @param {number} index
   * @param {MouseEvent} event
   */
  async #click(index, event) {
    const isDoubleClick = event.detail > 1;
    if (isDoubleClick || this.#isBusy || this.#isClosed) return;

    const choice = this.#choices[index];
    const refusal = refusalOf(choice);
    if (refusal) return say(this.outcome, 'warn', refusal);
    if (choice.question && !confirm(choice.question)) return;

    this.#isBusy = true;
    this.draw(this.#choices, this.#isClosed);
    say(this.outcome, '', `${choice.label}: waiting for the member's answer…`);

    const isDone = await this.#post(choice);
    this.#isBusy = false;
    this.#onEnd(isDone ? choice : null);
  }

  /**
   * Posts the action, and says how it has ended.
   * @param {Choice} choice
   */
  async #post({ label, action, query, done }) {
    try {
      const response = await request('POST', action, query);
      if (response.call_may_finish) say(this.outcome, 'warn', `${done} ${CALL_MAY_FINISH}`);
      else if (response.letter_is_pending) say(this.outcome, 'warn', LETTER_IS_PENDING);
      else say(this.outcome, 'good', done);
      return true;
    } catch (error) {
      say(this.outcome, 'bad', `${label} has failed: ${reason(error)}.`);
      return false;
    }
  }
}

/** @param {KeyboardEvent} event */
function ignoreHeldEnter(event) {
  if (event.repeat && event.key === 'Enter') event.preventDefault();
}

/** @param {Choice} choice */
function refusalOf(choice) {
  if (!isUnlocked()) return 'Enter the action token first.';
  // a frozen process would carry out the action when it continues, however late
  if (isStale()) return 'This page is stale, so it sends no action. Wait until it is live again.';
  return choice.refusal;
}
