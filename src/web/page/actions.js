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

/** The states in which a record may hold up its partition, the most certain first. */
const HELD = ['failed', 'unreadable', 'blocked', 'stuck', 'stalled', 'retrying', 'waiting'];
/** Each preview is a read from a broker. */
const MOST_CARDS = 5;

const isEnabled = document.body.hasAttribute('data-actions');
/** Kept only in this page's memory. */
let token = '';
/**
 * The last Retry, until the next action. `stop` identifies the failure that was retried.
 * @type {{key: string, topic: string, number: number, offset: number, place: string, stop: string} | null}
 */
let retried = null;
/**
 * The view that was drawn last.
 * @type {{key: string, partitions: Partition[]}}
 */
let drawn = { key: '', partitions: [] };
let redrawPage = () => {};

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
  redrawPage = redraw;
  const [form, input] = [element('unlock'), /** @type {HTMLInputElement} */ (byId('action-token'))];
  element('actions').hidden = false;
  element('actions-link').hidden = false;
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
  // replicas may list the same brokers differently
  const cluster = group.get('members').get(member ?? it.get('member'))?.get('cluster') ?? group.get('cluster');
  return { group: group.get('group'), cluster, topic, partition: number, ...(member && { member }) };
};

/**
 * Whether a card shows the error of this partition's record.
 * @param {Partition} partition
 */
export function showsRecordOf({ topic, number }) {
  const cards = /** @type {HTMLElement[]} */ ([...element('held').children]);
  return cards.some(shown => shown.dataset.shows === JSON.stringify([topic, number]));
}

/**
 * Draws a card for each record that holds up a partition of this process or of a peer.
 * @param {{key: string, group: Fields, partitions: Partition[]}} view
 */
export function drawActions({ key, group, partitions }) {
  if (!isEnabled) return;
  drawn = { key, partitions };
  followRetry();

  const rank = (/** @type {Partition} */ of) => HELD.indexOf(of.it.get('state'));
  const held = partitions.filter(of => of.it.has('held') && !group.has('ended')).sort((a, b) => rank(a) - rank(b));
  const name = (/** @type {Partition} */ of) => JSON.stringify([key, of.topic, of.number, of.it.get('stands_at'), of.it.get('stands_since'), rank(of), token !== '']);
  keep(element('held'), held.slice(0, MOST_CARDS), name, (/** @type {Partition} */ of) => card(group, of));
  element('held').dataset.more = held.length > MOST_CARDS ? `${count(held.length - MOST_CARDS)} more follow when these are cleared.` : '';
}

/**
 * @param {string | number} topic
 * @param {string | number} number
 */
const fieldsOf = (topic, number) => drawn.partitions.find(of => of.topic === topic && of.number === number)?.it;

/** Changes whenever the record fails again: a consumer group renews the time, and a share group counts on. */
const stopOf = (/** @type {Fields | undefined} */ fields) => JSON.stringify([fields?.get('stands_since'), fields?.get('attempts')]);

/** Replaces "is being retried" with the result, once the partition shows one. */
function followRetry() {
  if (retried?.key !== drawn.key) return;
  const fields = fieldsOf(retried.topic, retried.number);
  if (!fields) return;

  const isHeldThere = fields.has('held') && fields.get('stands_at') === retried.offset;
  // a share group has no position, but a record that no longer holds up its partition has lost its card
  const hasPassed = fields.has('share') ? fields.get('state') !== 'unknown' : fields.get('acked') > retried.offset;

  // while the retry runs, the partition may still count as stalled
  const isStopped = ['failed', 'unreadable'].includes(fields.get('state'));

  if (isHeldThere && isStopped && stopOf(fields) !== retried.stop) {
    say(element('action-outcome'), 'bad', `${retried.place} was retried, and has failed again.`);
  } else if (!isHeldThere && hasPassed) {
    say(element('action-outcome'), 'good', `${retried.place} no longer holds up its partition.`);
  }
}

/**
 * @param {Query} query
 * @param {string} place
 */
function retryButton(query, place) {
  const { topic, partition, offset } = query;
  const watch = () => ({ key: drawn.key, topic: String(topic), number: Number(partition), offset: Number(offset), place, stop: stopOf(fieldsOf(topic, partition)) });
  return button('Retry', 'retry', query, `${place} is being retried.`, { watch });
}

/**
 * The action for a partition that is stopped for its durable state. It can accept a wrong result, which `why` then names.
 * @param {Query} query
 * @param {string} place
 * @param {string} why
 */
function resumeState(query, place, why) {
  const question = `Resume ${place}, and accept what that does to its state? It is stopped because ${why}.`;
  return el('div', { class: 'buttons' }, button('Resume', 'resume', query, `${place} is resumed.`, { question }));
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
  const item = el('li', {}, el('h3', {}, place, ' ', el('span', { class: 'tag' }, it.get('state'))), body);

  if (token && it.get('fault') === 'state_unusable') {
    body.replaceChildren(resumeState(queryOf(group, partition), `${topic} ${number}`, it.get('why')));
  } else if (token) {
    const query = { ...queryOf(group, partition), offset };
    // the owner's dashboard may have been unreachable for a moment
    const reload = el('button', { type: 'button', class: 'plain', click: () => { item.remove(); redrawPage(); } }, 'Read again');
    request('GET', 'record', query).then(
      held => {
        body.replaceChildren(facts(/** @type {Held} */ (held)), buttons(/** @type {Held} */ (held), query, place));
        item.dataset.shows = JSON.stringify([topic, number]);
        redrawPage();
      },
      // a partition that was stopped with its stream has no record of its own
      error => body.replaceChildren(
        el('p', { class: 'quiet' }, it.get('fault') === 'stream_stopped' ? 'A record of another partition has stopped the stream.' : reason(error)),
        el('div', { class: 'buttons' }, it.get('state') === 'failed' ? retryButton(query, place) : null, reload),
      ),
    );
  }
  return item;
}

/**
 * One line for each header.
 * @param {{key: Preview, value: Preview}[]} shown
 * @param {number} total
 */
function headers(shown, total) {
  if (total === 0) return [el('span', { class: 'quiet' }, 'none')];

  const content = (/** @type {Preview} */ field) => (field ? `${field.text.replaceAll('\n', '\\n')}${field.cut ? '…' : ''}` : 'null');
  const lines = shown.map(header => `${content(header.key)}: ${content(header.value)}`);
  const more = total > shown.length ? `and ${count(total - shown.length)} more` : '';
  return [el('pre', { tabindex: '0' }, lines.join('\n')), el('span', { class: 'quiet' }, more)];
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
  if (held.headers) rows.push(['Headers', headers(held.headers, held.header_count ?? 0)]);
  return el('dl', {}, rows.map(([title, value]) => el('div', {}, el('dt', {}, title), el('dd', {}, value))));
}

/**
 * @param {Held} held
 * @param {Query} query
 * @param {string} place
 */
function buttons({ next, stopped, held, total, timer, dead_letter_topic: topic }, query, place) {
  if (timer !== undefined) {
    const question = `Skip the failing timer of ${place}? It will be deleted without another call.`;
    const skip = button('Skip timer', 'skip-timer', { ...query, timer }, `The failing timer of ${place} is skipped.`, { question });
    return el('div', { class: 'buttons' }, skip);
  }

  if (total) {
    const question = `Discard the rejected total of ${place}? Its records will be committed without it.`;
    const discard = button('Discard output', 'discard-output', query, `The rejected total of ${place} is discarded.`, { question });
    return el('div', { class: 'buttons' }, discard);
  }

  const records = next - Number(query.offset) > 1 ? `the whole batch, up to offset ${next - 1},` : 'the record';
  const question = `Is ${place} a bad record, and no outage? Until a call succeeds, every failing record of its subscription will be given up.`;
  return el('div', { class: 'buttons' },
    stopped ? retryButton(query, place) : null,
    held ? button('Give up held records', 'give-up-held', query, `${place} is given up after its next attempt.`, { question }) : null,
    topic ? button(`Dead-letter to ${topic}`, 'dead-letter', query, `${place} is dead-lettered to ${topic}.`) : null,
    button('Skip', 'skip', { ...query, next }, `${place} is skipped.`, { question: `Skip ${records} of ${place}? The group will never handle it.` }));
}

/**
 * A button that posts an action, after a confirmation if there is a `question`.
 * @param {string} label
 * @param {string} action
 * @param {Query} query
 * @param {string} done
 * @param {{question?: string, outcome?: HTMLElement, watch?: () => typeof retried}} options `watch` describes a retry.
 */
function button(label, action, query, done, { question = '', outcome = element('action-outcome'), watch } = {}) {
  const post = async () => {
    if (made.ariaBusy === 'true' || (question && !confirm(question))) return;
    made.ariaBusy = 'true';
    const watched = watch?.() ?? null;
    retried = null;

    try {
      await request('POST', action, query);
      say(outcome, 'good', done);
      retried = watched;
    } catch (error) {
      say(outcome, 'bad', `${label} has failed: ${reason(error)}`);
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
  const made = button(label, action, query, done, { outcome });
  parent.dataset.name = name;
  parent.replaceChildren(made, outcome);
  if (hadFocus) made.focus();
}
