// @ts-check
// The form that asks for the action token.

import { say } from './actions.js';
import { byId } from './dom.js';
import { isUnlocked, reason, unlock } from './requests.js';

/** Whether the dashboard has `with_actions`. */
export const hasActions = document.body.hasAttribute('data-actions');

const element = (/** @type {string} */ id) => /** @type {HTMLElement} */ (byId(id));

/** @param {() => void} redraw */
export function startUnlocking(redraw) {
  element('actions').hidden = !hasActions;
  element('actions-link').hidden = !hasActions;

  const input = /** @type {HTMLInputElement} */ (byId('action-token'));
  const outcome = element('unlock-outcome');

  element('unlock').addEventListener('submit', async event => {
    event.preventDefault();
    try {
      await unlock(input.value.trim());
    } catch (error) {
      return say(outcome, 'bad', `The token was not accepted: ${reason(error)}.`);
    }

    input.value = '';
    say(outcome, '', 'Unlocked until the page is reloaded. Select a partition to pause or resume it.');
    // the form is about to go, and the next Tab must lead to the first record
    outcome.focus({ preventScroll: true });
    redraw();
  });
}

/** Shows the form while the page has no token, which it also loses when the server refuses it. */
export function drawUnlocking() {
  const form = element('unlock');
  if (form.hidden && !isUnlocked()) say(element('unlock-outcome'), 'bad', 'The server no longer accepts the action token. Enter the current one.');
  form.hidden = isUnlocked();
}
