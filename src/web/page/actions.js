// @ts-check
// An operator's actions: the records that hold up partitions, with their previews and buttons, and the pause of a partition.

import { byId, bytes, clock, count, el, keep, text } from './dom.js';
import { route } from './live.js';

/** @typedef {Map<string, any>} Fields */
/** @typedef {{topic: string, number: number, it: Fields}} Partition */
/** @typedef {Record<string, string | number>} Query */
/** @typedef {{text: string, bytes: number, cut: boolean} | null} Preview */
/**
 * @typedef {object} Held The response of `actions/record`.
 * @property {string} why
 * @property {number} attempts
 * @property {number} next
 * @property {boolean} stopped
 * @property {boolean} [total] A rejected total holds up the partition, and no single record.
 * @property {Preview} [key]
 * @property {Preview} [value]
 * @property {number | null} [timestamp]
 * @property {string | null} [dead_letter_topic]
 * @property {string} [unread]
 */

/** The states in which a record may hold up its partition, the most certain first. */
const HELD = ['failed', 'unreadable', 'blocked', 'stuck', 'stalled', 'retrying', 'waiting'];
/** A partition that waits to be fetched is held up by a record only if that is too large, and its reason then offers a skip. */
const OFFERS_SKIP = 'use Skip in the dashboard';
/** Each preview is a read from a broker. */
const MOST_CARDS = 5;

const isEnabled = document.body.hasAttribute('data-actions');
/** Kept only in this page's memory. */
let token = '';

const element = (/** @type {string} */ id) => /** @type {HTMLElement} */ (byId(id));

/**
 * Sends a request with the token. Returns its body, or throws the server's error.
 * @param {string} method
 * @param {string} name
 * @param {Query} query
 * @returns {Promise<unknown>}
 */
async function request(method, name, query, bearer = token) {
  const response = await fetch(route(`actions/${name}`, query), { method, headers: { Authorization: `Bearer ${bearer}` } });
  const body = await response.json().catch(() => ({ error: `the server answered ${response.status}` }));
  if (!response.ok) throw new Error(body.error);
  return body;
}

const reason = (/** @type {unknown} */ error) => (error instanceof Error ? error.message : String(error));

/**
 * @param {Element} place
 * @param {'good' | 'bad' | ''} is
 * @param {string} words
 */
function say(place, is, words) {
  place.setAttribute('data-is', is);
  text(place, words);
}

/** @param {() => void} redraw */
export function startActions(redraw) {
  if (!isEnabled) return;
  const [form, input] = [element('unlock'), /** @type {HTMLInputElement} */ (byId('action-token'))];
  element('actions').hidden = false;
  form.addEventListener('submit', async event => {
    event.preventDefault();
    const typed = input.value.trim();
    try {
      await request('GET', 'check', {}, typed);
    } catch (error) {
      return say(element('action-outcome'), 'bad', `The token was not accepted: ${reason(error)}`);
    }
    [token, input.value, form.hidden] = [typed, '', true];
    say(element('action-outcome'), '', 'Unlocked until the page is reloaded. Select a partition to pause or resume it.');
    redraw();
  });
}

/**
 * @param {Fields} group
 * @param {Partition} partition
 * @returns {Query}
 */
const queryOf = (group, { topic, number, it }) => {
  const member = it.get('share')?.get('reporter');
  return { group: group.get('group'), cluster: group.get('cluster'), topic, partition: number, ...(member && { member }) };
};

/**
 * Draws a card for each record that holds up a partition of this process.
 * @param {{key: string, group: Fields, partitions: Partition[]}} view
 */
export function drawActions({ key, group, partitions }) {
  if (!isEnabled) return;
  const rank = (/** @type {Partition} */ of) => HELD.indexOf(of.it.get('state'));
  const isHeld = (/** @type {Partition} */ of) => rank(of) >= 0 && (of.it.get('state') !== 'waiting' || of.it.get('why')?.includes(OFFERS_SKIP));
  const held = partitions.filter(of => isHeld(of) && of.it.has('stands_at') && !group.has('ended')).sort((a, b) => rank(a) - rank(b));
  const name = (/** @type {Partition} */ of) => JSON.stringify([key, of.topic, of.number, of.it.get('stands_at'), of.it.get('stands_since'), rank(of), token !== '']);
  keep(element('held'), held.slice(0, MOST_CARDS), name, (/** @type {Partition} */ of) => card(group, of));
  element('held').dataset.more = held.length > MOST_CARDS ? `${count(held.length - MOST_CARDS)} more follow when these are cleared.` : '';
}

/**
 * @param {Fields} group
 * @param {Partition} partition
 */
function card(group, partition) {
  const { topic, number, it } = partition;
  const offset = it.get('stands_at');
  const place = `${topic} ${number} at offset ${offset}`;
  const body = el('div', {}, el('p', { class: 'quiet' }, token ? 'Reading the record…' : 'Enter the action token to see the record and to clear it.'));
  if (token) {
    const query = { ...queryOf(group, partition), offset };
    request('GET', 'record', query).then(
      held => body.replaceChildren(facts(/** @type {Held} */ (held)), buttons(/** @type {Held} */ (held), query, place)),
      // a partition that was stopped with its stream has no record of its own
      error => body.replaceChildren(
        el('p', { class: 'quiet' }, it.get('why') || reason(error)),
        el('div', { class: 'buttons' }, it.get('state') === 'failed' ? button('Retry', 'retry', query, `${place} is being retried.`) : null),
      ),
    );
  }
  return el('li', {}, el('h3', {}, place, ' ', el('span', { class: 'tag' }, it.get('state'))), body);
}

/** @param {Held} held */
function facts(held) {
  const content = (/** @type {Preview | undefined} */ field) => (field
    ? [el('pre', { tabindex: '0' }, field.text), el('span', { class: 'quiet' }, `${bytes(field.bytes)}${field.cut ? ', shortened' : ''}`)]
    : [el('span', { class: 'quiet' }, 'none')]);
  /** @type {[string, string | HTMLElement[]][]} */
  const rows = [['Error', held.why], ['Attempts', count(held.attempts)]];
  if (held.timestamp) rows.push(['Written', clock(held.timestamp)]);
  if (held.unread) rows.push(['Record', held.unread]);
  else rows.push(['Key', content(held.key)], ['Value', content(held.value)]);
  return el('dl', {}, rows.map(([title, value]) => el('div', {}, el('dt', {}, title), el('dd', {}, value))));
}

/**
 * @param {Held} held
 * @param {Query} query
 * @param {string} place
 */
function buttons({ next, stopped, total, dead_letter_topic: topic }, query, place) {
  if (total) {
    const question = `Discard the rejected total of ${place}? Its records will be committed without it.`;
    const discard = button('Discard output', 'discard-output', query, `The rejected total of ${place} is discarded.`, question);
    return el('div', { class: 'buttons' }, discard);
  }

  const records = next - Number(query.offset) > 1 ? `the whole batch, up to offset ${next - 1},` : 'the record';
  return el('div', { class: 'buttons' },
    stopped ? button('Retry', 'retry', query, `${place} is being retried.`) : null,
    topic ? button(`Dead-letter to ${topic}`, 'dead-letter', query, `${place} is dead-lettered to ${topic}.`) : null,
    button('Skip', 'skip', { ...query, next }, `${place} is skipped.`, `Skip ${records} of ${place}? The group will never handle it.`));
}

/**
 * A button that posts an action, after a confirmation if there is a `question`.
 * @param {string} label
 * @param {string} action
 * @param {Query} query
 * @param {string} done
 */
function button(label, action, query, done, question = '', outcome = element('action-outcome')) {
  const post = async () => {
    if (made.ariaBusy === 'true' || (question && !confirm(question))) return;
    made.ariaBusy = 'true';
    try {
      await request('POST', action, query);
      say(outcome, 'good', done);
    } catch (error) {
      say(outcome, 'bad', `${label} was not carried out: ${reason(error)}`);
    }
    made.ariaBusy = 'false';
  };
  const made = el('button', { type: 'button', class: 'plain', 'data-action': action, click: post }, label);
  return made;
}

/**
 * Draws the button that pauses or resumes a partition.
 * @param {HTMLElement} parent
 * @param {Fields} group
 * @param {Partition} partition
 */
export function drawPause(parent, group, partition) {
  parent.hidden = token === '';
  const [label, action, done] = partition.it.get('paused') ? ['Resume', 'resume', 'Resumed.'] : ['Pause', 'pause', 'Paused.'];
  const query = queryOf(group, partition);
  const name = JSON.stringify([action, query]);
  if (parent.hidden || parent.dataset.name === name) return;
  const hadFocus = parent.contains(document.activeElement);
  const outcome = el('p', { class: 'outcome', role: 'status' });
  const made = button(label, action, query, done, '', outcome);
  parent.dataset.name = name;
  parent.replaceChildren(made, outcome);
  if (hadFocus) made.focus();
}
