// @ts-check
// Keeps the card or the button under the pointer in its place, while the parts above it grow and shrink.

import { byId } from './dom.js';

/** What must not move, the most exact first. */
const ANCHORS = ['#detail .buttons:hover', '#held .buttons:hover', '#held > li:hover', '#actions:hover #held'];

/** The empty room above the cards, in pixels, that stands in for content which has gone. */
let room = 0;

/**
 * Runs `change`, and then undoes the shift of what the pointer is on.
 * @param {() => void} change
 */
export function holdingStill(change) {
  const anchor = ANCHORS.map(selector => document.querySelector(selector)).find(Boolean);
  if (!anchor) {
    setRoom(0);
    return change();
  }

  const before = anchor.getBoundingClientRect().top;
  const shift = () => Math.round(anchor.getBoundingClientRect().top - before);
  change();
  if (!anchor.isConnected) return;

  scrollBy(0, shift());
  // a page that is at its top cannot scroll back
  if (shift() < 0) setRoom(room - shift());
}

/** @param {number} pixels */
function setRoom(pixels) {
  room = pixels;
  byId('actions')?.style.setProperty('padding-top', `${pixels}px`);
}
