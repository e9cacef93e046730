// @ts-check
// The list of the records that hold up partitions. A card never changes its place, and new ones come last.

import { Card } from './card.js';
import { byId, count, text } from './dom.js';
import { hasActions } from './unlocking.js';

/** @typedef {import('./attention.js').View} View */
/** @typedef {import('./requests.js').Partition} Partition */

/** The states in which a record may hold up its partition, the most certain first. */
const HELD = ['failed', 'unreadable', 'blocked', 'stuck', 'stalled', 'retrying', 'waiting'];
/** How many cards are opened at a time. Each preview is a read from a broker. */
const CARDS_AT_ONCE = 5;

/** @type {Map<string, Card>} By `keyOf`, in the order of the page. */
const cards = new Map();
/** @type {View | undefined} The view that was drawn last. */
let view;
let redrawPage = () => {};

const element = (/** @type {string} */ id) => /** @type {HTMLElement} */ (byId(id));
const keyOf = (/** @type {Partition} */ { topic, number, it }) => JSON.stringify([topic, number, it.get('stands_at')]);

/** A partition that was only stopped with its stream comes after the one whose record has stopped it. */
const rankOf = (/** @type {Partition} */ { it }) => (it.get('fault') === 'stream_stopped' ? HELD.length : HELD.indexOf(it.get('state')));

/** @param {() => void} redraw */
export function startCards(redraw) {
  redrawPage = redraw;

  element('more-cards').addEventListener('click', () => {
    const [first] = withoutCards().slice(0, CARDS_AT_ONCE).map(open);
    redraw();
    first?.item.focus();
  });

  element('clear-cards').addEventListener('click', () => {
    removeCards(card => card.isFinished);
    redraw();
    element('actions-title').focus({ preventScroll: true });
  });
}

/** @param {View} now */
export function drawCards(now) {
  if (!hasActions) return;
  if (view?.key !== now.key) removeCards(() => true);
  view = now;

  const draw = (/** @type {Card} */ card) => card.draw(now.group, now.partitions.find(of => of.topic === card.topic && of.number === card.number));
  cards.forEach(draw);
  removeCards(card => card.isFinished && !card.hasResult && !card.item.matches(':hover, :focus-within'));

  const unfinished = [...cards.values()].filter(card => !card.isFinished).length;
  withoutCards().slice(0, Math.max(0, CARDS_AT_ONCE - unfinished)).map(open).forEach(draw);

  const rest = withoutCards().length;
  element('more-cards').hidden = rest === 0;
  text(element('more-cards'), rest > CARDS_AT_ONCE ? `Show ${CARDS_AT_ONCE} of ${count(rest)} more` : `Show ${count(rest)} more`);
  element('clear-cards').hidden = ![...cards.values()].some(card => card.isFinished);
}

/**
 * Whether a card shows the error of this partition's record.
 * @param {Partition} partition
 */
export const showsRecordOf = partition => cards.get(keyOf(partition))?.showsError === true;

/**
 * Moves to the card of a partition's record, and opens one if there is none.
 * @param {Partition} partition
 */
export function goToCard(partition) {
  const card = cards.get(keyOf(partition)) ?? open(partition);
  redrawPage();
  card.item.scrollIntoView();
  card.item.focus({ preventScroll: true });
}

/** The partitions whose records have no card, the most urgent first. */
function withoutCards() {
  if (!view || view.group.has('ended')) return [];
  return view.partitions.filter(of => of.it.has('held') && !cards.has(keyOf(of))).sort((a, b) => rankOf(a) - rankOf(b));
}

/** @param {Partition} partition */
function open(partition) {
  const card = new Card(/** @type {View} */ (view).group, partition, redrawPage);
  cards.set(keyOf(partition), card);
  element('held').append(card.item);
  return card;
}

/** @param {(card: Card) => boolean} isRemoved */
function removeCards(isRemoved) {
  for (const [key, card] of cards) {
    if (!isRemoved(card)) continue;
    card.item.remove();
    cards.delete(key);
  }
}
