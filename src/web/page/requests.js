// @ts-check
// Sends an operator's requests with the action token, and turns each failure into a sentence.

import { route } from './live.js';

/** @typedef {Map<string, any>} Fields */
/** @typedef {{topic: string, number: number, it: Fields}} Partition */
/** @typedef {Record<string, string | number>} Query */

/** Kept only in this page's memory. */
let token = '';

export const isUnlocked = () => token !== '';

/** The sentence of an error that `request` or `unlock` has thrown. */
export const reason = (/** @type {unknown} */ error) => (error instanceof Error ? error.message : String(error));

/**
 * Keeps the token if the server accepts it, and otherwise throws why not.
 * @param {string} typed
 */
export async function unlock(typed) {
  if (!typed) throw new Error('it is blank');

  // a header cannot carry other characters, and no dashboard has a token with them
  const foreign = typed.match(/[^ -~]/u);
  if (foreign) throw new Error(`it has the character “${foreign[0]}”, and a token has only ASCII; copy it again`);

  await send('GET', 'check', {}, typed);
  token = typed;
}

/**
 * Sends a request with the token. Returns its body, or throws the server's error.
 * @param {'GET' | 'POST'} method
 * @param {string} name
 * @param {Query} query
 */
export const request = (method, name, query) => send(method, name, query, token);

/**
 * @param {'GET' | 'POST'} method
 * @param {string} name
 * @param {Query} query
 * @param {string} bearer
 * @returns {Promise<any>}
 */
async function send(method, name, query, bearer) {
  const doubt = method === 'POST' ? '; the action may have taken effect, so look at the partition before you repeat it' : '';

  const headers = { Authorization: `Bearer ${bearer}` };
  const response = await fetch(route(`actions/${name}`, query), { method, headers }).catch(() => null);
  if (!response) throw new Error(`the server cannot be reached${doubt}`);

  const body = await response.json().catch(() => null);
  if (response.ok && body) return body;

  // after a restart, the process may have another token
  if (response.status === 401 && bearer === token) {
    token = '';
    throw new Error('the server no longer accepts the action token; enter the current one');
  }
  throw new Error(body?.error ?? `a proxy has answered with status ${response.status}${doubt}`);
}

/**
 * The part of a query that names a partition.
 * @param {Fields} group
 * @param {Partition} partition
 * @returns {Query}
 */
export function queryOf(group, { topic, number, it }) {
  const member = it.get('share')?.get('reporter');
  // replicas may list the same brokers differently
  const cluster = group.get('members').get(member ?? it.get('member'))?.get('cluster') ?? group.get('cluster');
  return { group: group.get('group'), cluster, topic, partition: number, ...(member && { member }) };
}
