// @ts-check
// The card of one record that holds up its partition. It outlasts that state, to show how the record has ended.

import { ActionRow, LETTER_IS_PENDING, say } from './actions.js';
import { choicesFor, resumeState, retry } from './choices.js';
import { el, text } from './dom.js';
import { factsOf } from './preview.js';
import { isUnlocked, queryOf, reason, request } from './requests.js';

/** @typedef {import('./actions.js').Choice} Choice */
/** @typedef {import('./preview.js').Held} Held */
/** @typedef {import('./requests.js').Fields} Fields */
/** @typedef {import('./requests.js').Partition} Partition */
/** @typedef {{held?: Held, error?: string}} Reading The result of `actions/record`; empty until there is one. */
/** @typedef {{claim: string, count: number}} Letters Who owns a partition since when, and how many dead letters that member has stored. */

/** The actions after which the record needs no other. */
const FINAL_ACTIONS = ['dead-letter', 'skip', 'skip-timer', 'discard-output'];

/** Changes whenever the record fails again: a consumer group renews the time, and a share group counts on. */
const stopOf = (/** @type {Fields} */ fields) => JSON.stringify([fields.get('stands_since'), fields.get('attempts')]);

/** Changes whenever the record must be read again. */
const versionOf = (/** @type {Fields} */ fields) => JSON.stringify(['state', 'fault', 'stands_since', 'member', 'since'].map(name => fields.get(name)));

/**
 * @param {Fields} group
 * @param {Fields} fields Those of a partition.
 * @returns {Letters}
 */
function lettersOf(group, fields) {
  /** @type {Fields[]} */
  const streams = [...group.get('members').get(fields.get('member'))?.get('streams').values() ?? []];
  const count = streams.reduce((sum, stream) => sum + stream.get('dead_letters'), 0);
  return { claim: JSON.stringify([fields.get('member'), fields.get('since')]), count };
}

export class Card {
  item;
  topic;
  number;

  #offset;
  #place;
  #redraw;
  #tag = el('span', { class: 'tag' });
  #body = el('div');
  #row = new ActionRow(done => this.#ended(done));

  /** @type {import('./choices.js').Target} As of the last sample in which the record held up its partition. */
  #target;
  #holdsUp = true;
  /** @type {Reading} */
  #reading = {};
  /** @type {Reading | string | undefined} What the body shows. */
  #shown;
  /** The `versionOf` for which the record was last read. */
  #version = '';
  /** The `stopOf` in the last sample before an action began. */
  #stopAtClick = '';
  /** The `stopOf` that this page's Retry has ended, until the result is known. */
  #retriedStop = '';
  /** The failed attempts in that sample. */
  #attemptsAtClick = 0;
  #isGivenUp = false;
  /** @type {Letters} As of the last sample before an action began. */
  #lettersAtClick = { claim: '', count: 0 };
  /** What is said once a transaction has stored the pending letter. */
  #afterCommit = '';
  #wasActedOn = false;

  /**
   * @param {Fields} group
   * @param {Partition} partition
   * @param {() => void} redraw
   */
  constructor(group, partition, redraw) {
    this.topic = partition.topic;
    this.number = partition.number;
    this.#offset = partition.it.get('stands_at');
    this.#place = `${this.topic} ${this.number} at offset ${this.#offset}`;
    this.#target = this.#targetIn(group, partition);
    this.#redraw = redraw;

    this.item = el('li', { tabindex: '-1' }, el('h3', {}, this.#place, ' ', this.#tag), this.#body, this.#row.buttons, this.#row.outcome);
  }

  /** Whether the record needs no further action. */
  get isFinished() {
    return !this.#row.isBusy && (this.#isGivenUp || !this.#holdsUp);
  }

  /** Whether the card has the result of an action, which only the operator may clear away. */
  get hasResult() {
    return this.#wasActedOn;
  }

  get showsError() {
    return !this.isFinished && this.#reading.held !== undefined;
  }

  /**
   * @param {Fields} group
   * @param {Partition | undefined} partition
   */
  draw(group, partition) {
    const fields = partition?.it;
    this.#holdsUp = !group.has('ended') && fields?.has('held') === true && fields.get('stands_at') === this.#offset;

    if (partition && this.#holdsUp) {
      this.#target = this.#targetIn(group, partition);
      this.#readIfChanged(group.get('at'));
    }
    this.#followRetry(fields);
    if (fields) this.#followLetter(fields, lettersOf(group, fields));

    const state = [this.#target.fields.get('state'), this.#target.fields.get('paused') && 'paused'].filter(Boolean).join(', ');
    text(this.#tag, this.isFinished ? this.#endOf(fields) : state);
    this.item.classList.toggle('finished', this.isFinished);
    this.#drawBody();
    this.#row.draw(this.#choices(), this.#isGivenUp || !this.#holdsUp);
  }

  /**
   * @param {Fields} group
   * @param {Partition} partition
   */
  #targetIn(group, partition) {
    return { query: { ...queryOf(group, partition), offset: this.#offset }, place: this.#place, fields: new Map(partition.it) };
  }

  /** Whether the partition is known to be past the record. */
  #hasPassed(/** @type {Fields | undefined} */ fields) {
    if (!fields || this.#holdsUp) return false;
    // a share group has no position
    return fields.has('share') ? !['unknown', 'paused'].includes(fields.get('state')) : fields.get('acked') > this.#offset;
  }

  /** Whether the next owner would get the record again. */
  #isUncommitted(/** @type {Fields | undefined} */ fields) {
    return fields !== undefined && !fields.has('share') && !(fields.get('committed') > this.#offset);
  }

  /**
   * Replaces the note about a pending letter. A commit alone proves no letter: a skip or the next owner may have passed the record.
   * @param {Fields} fields
   * @param {Letters} letters
   */
  #followLetter(fields, letters) {
    if (!this.#afterCommit) {
      if (!this.#row.isBusy) this.#lettersAtClick = letters;
      return;
    }

    const isSameClaim = letters.claim === this.#lettersAtClick.claim;
    const isCommitted = !this.#isUncommitted(fields);

    if (isCommitted && isSameClaim && letters.count > this.#lettersAtClick.count) {
      say(this.#row.outcome, 'good', this.#afterCommit);
      this.#afterCommit = '';
      this.#isGivenUp = true;
    } else if (isCommitted || !isSameClaim) {
      say(this.#row.outcome, 'warn', `This page has not seen the letter of ${this.#place} stored. The record may have been skipped or delivered again instead, so look for the letter with troupe dead-letters list.`);
    }
  }

  /** The tag of a finished card. */
  #endOf(/** @type {Fields | undefined} */ fields) {
    if (this.#isGivenUp) return this.#isUncommitted(fields) ? 'given up, not committed yet' : 'given up';
    return this.#hasPassed(fields) ? 'passed' : 'not reported now';
  }

  /** @param {number} sampledAt */
  async #readIfChanged(sampledAt) {
    const { fields, query } = this.#target;
    // A batch that anybody has split may hang at the same record, and the partition then looks unchanged.
    const sample = this.#reading.held?.in_batch ? sampledAt : '';
    const version = isUnlocked() && fields.get('fault') !== 'state_unusable' ? versionOf(fields) + sample : '';
    if (version === this.#version) return;
    this.#version = version;
    if (!version) return;

    /** @type {Reading} */
    const reading = await request('GET', 'record', query).then(held => ({ held }), error => ({ error: reason(error) }));
    if (version !== this.#version) return;
    // The reading may be from before the action, so the next sample repeats it.
    if (this.#row.isBusy) return void (this.#version = '');

    // The next owner gets a record again whose skip was not committed.
    if (reading.held && this.#isGivenUp) {
      this.#isGivenUp = false;
      if (!this.#afterCommit) say(this.#row.outcome, 'warn', `${this.#place} holds up its partition again.`);
    }
    // A record that has just passed can no longer be read, and its card keeps what it has.
    const isNew = JSON.stringify(reading) !== JSON.stringify(this.#reading);
    if (isNew && (reading.held || !this.#reading.held)) this.#reading = reading;
    this.#redraw();
  }

  #drawBody() {
    const content = this.#reading.held ? this.#reading : this.#note();
    if (content === this.#shown) return;
    this.#shown = content;

    const hadFocus = this.#body.contains(document.activeElement);
    const readAgain = () => {
      this.#reading = {};
      this.#version = '';
      this.#redraw();
    };

    if (this.#reading.held) this.#body.replaceChildren(factsOf(this.#reading.held));
    else this.#body.replaceChildren(el('p', { class: 'quiet' }, String(content)));
    // the owner's dashboard may have been unreachable for a moment
    if (content === this.#reading.error) this.#body.append(el('button', { type: 'button', class: 'plain', click: readAgain }, 'Read again'));

    if (hadFocus) this.item.focus({ preventScroll: true });
  }

  /** What stands in place of a record that is not read. */
  #note() {
    const { fields } = this.#target;

    if (!isUnlocked()) return 'Enter the action token to see the record and to clear it.';
    if (fields.get('fault') === 'state_unusable') return 'The partition is stopped for its durable state, and no record is at fault.';
    if (fields.get('fault') === 'stream_stopped') return 'A record of another partition has stopped the stream.';
    if (fields.get('fault') === 'no_progress' && this.#reading.error) return 'No record of this partition is known to be at fault. Its stream may wait for the call of another partition, so clear that one first.';
    return this.#reading.error ?? 'Reading the record…';
  }

  /** @returns {Choice[]} */
  #choices() {
    const { fields } = this.#target;

    if (this.#reading.held) return choicesFor(this.#target, this.#reading.held);
    if (!isUnlocked()) return [];
    if (fields.get('fault') === 'state_unusable') return [resumeState(this.#target)];
    return this.#reading.error && fields.get('state') === 'failed' ? [retry(this.#target, true)] : [];
  }

  /** @param {Choice | null} done */
  #ended(done) {
    this.#wasActedOn = true;
    this.#isGivenUp = done !== null && FINAL_ACTIONS.includes(done.action);
    this.#afterCommit = done && this.#row.outcome.textContent === LETTER_IS_PENDING ? done.done : '';
    this.#retriedStop = done?.action === 'retry' ? this.#stopAtClick : '';
    this.#redraw();
  }

  /** Replaces "is being retried" with the result, once the partition shows one. */
  #followRetry(/** @type {Fields | undefined} */ fields) {
    if (fields && !this.#row.isBusy) this.#stopAtClick = stopOf(fields);
    if (fields && !this.#row.isBusy && !this.#retriedStop) this.#attemptsAtClick = fields.get('attempts') ?? 0;
    if (!fields || !this.#retriedStop) return;

    // while the retry runs, the partition may still count as stalled
    const isStopped = this.#holdsUp && ['failed', 'unreadable'].includes(fields.get('state'));
    const hasNewFailure = this.#holdsUp && fields.get('attempts') > this.#attemptsAtClick;

    if (hasNewFailure || (isStopped && stopOf(fields) !== this.#retriedStop)) {
      say(this.#row.outcome, 'bad', `${this.#place} was retried, and has failed again.`);
    } else if (this.#hasPassed(fields)) {
      say(this.#row.outcome, 'good', `${this.#place} no longer holds up its partition.`);
    }
  }
}
