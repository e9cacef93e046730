// The state of the groups, kept up to date by server-sent events.

import { clock, joined } from './dom.js';

/** Groups by key. Nested Maps make names such as `__proto__` safe. */
export const groups = new Map();
/**
 * By group, rows of: time, the group's lag, records and bytes a second here, lag here, the group's records a second, and of this
 * process the mean call in ms, and errors, dead letters and skipped records a second.
 */
export const samples = new Map();

/**
 * The connection: its state (`connecting`, `live`, `lost`, `refused` or `ended`) and since when, the clock skew, the last event's
 * time, and why the server has refused the page.
 */
export const link = { is: 'connecting', since: Date.now(), skew: 0, heard: 0, refusal: '' };

const MOST_SAMPLES = 900;
/** A hidden page disconnects after this long, because browsers allow few connections per server. */
const UNSEEN = 30000;

/** The server sends an event at least every 4 s, even if a member does not respond. After twice that, the page is stale. */
const SILENCE = 8000;
/** How long a lost connection may take to come back before the page is stale. */
const RECONNECTION = 3000;

/** The reconnection delay after the consumers have shut down. */
const ENDED = 10000;

let tell = () => {};
let events = null;
let unseen = 0;
let watchdog = 0;
/** The id of the process whose figures `samples` holds. */
let sampledBy;

/** Begins to listen; `changed()` is called after each event and change of the connection. */
export function follow(changed) {
  tell = changed;
  listen();
  setInterval(findRefusal, RECONNECTION);
  document.addEventListener('visibilitychange', () => {
    clearTimeout(unseen);
    if (document.hidden) unseen = setTimeout(rest, UNSEEN);
    else if (!events) listen();
  });
}

/** Whether the figures may no longer be true. A frozen process keeps its connections open, so only its silence shows it. */
export function isStale() {
  if (link.is === 'ended') return false;
  if (link.is === 'refused') return true;
  const isLost = link.is === 'lost' && Date.now() - link.since > RECONNECTION;
  return isLost || Date.now() - (link.heard || link.since) > SILENCE;
}

/** Replaces a silent connection, which the network may have dropped unnoticed. */
function reconnect() {
  rest();
  listen();
}

function rest() {
  clearTimeout(watchdog);
  events?.close();
  events = null;
}

function listen() {
  const its = new EventSource('events');
  events = its;
  its.addEventListener('picture', event => {
    groups.clear();
    merge(groups, JSON.parse(event.data));
    // behind a load balancer, a reconnection may reach another replica
    for (const [key, rows] of samples) samples.set(key, rows.map(row => (groups.get(key)?.get('process') === sampledBy ? row : ofWholeGroup(row))));
    sampledBy = [...groups.values()].map(group => group.get('process')).find(Boolean);
    heard();
    remember();
  });
  its.addEventListener('change', event => {
    const { patch, samples: rows } = JSON.parse(event.data);
    merge(groups, patch);
    for (const [key, row] of Object.entries(rows)) {
      const totals = groups.get(key)?.get('totals');
      const handlers = ['call', 'errors', 'dead_letters', 'skipped'].map(name => totals?.get(name) ?? null);
      add(key, completed(row, [totals?.get('lag_here') ?? null, totals?.get('records_elsewhere') ?? null], handlers));
    }
    heard();
  });
  its.addEventListener('ended', () => {
    rest();
    become('ended');
    // another process may serve here soon
    setTimeout(() => !events && !document.hidden && listen(), ENDED);
  });
  its.addEventListener('closing', () => become('lost'));
  // the browser reconnects by itself, except after an HTTP error
  its.addEventListener('error', () => {
    if (!['ended', 'refused'].includes(link.is)) become('lost');
    if (its.readyState === EventSource.CLOSED) setTimeout(() => events === its && link.is !== 'refused' && listen(), 2000);
  });
}

/** An `EventSource` does not tell its status, so another request finds out whether a lost connection is a refused one. */
async function findRefusal() {
  if (link.is !== 'lost' || !events) return;

  const response = await fetch(route('history', {}), { headers: { 'X-Requested-With': 'fetch' } }).catch(() => null);
  if (![401, 403].includes(response?.status)) return;

  const { error } = await response.json().catch(() => ({ error: 'a proxy gives no reason' }));
  link.refusal = response.status === 401 ? 'The server no longer accepts your login. Reload the page, and enter the current token.' : `The server refuses this page: ${error}.`;
  if (link.is === 'lost') become('refused');
}

function heard() {
  const at = Math.max(...[...groups.values()].map(group => group.get('at')));
  if (Number.isFinite(at)) link.skew = Date.now() - at;
  link.heard = Date.now();
  clearTimeout(watchdog);
  watchdog = setTimeout(reconnect, SILENCE);
  const all = [...groups.values()].filter(group => group.get('process'));
  become(all.length && all.every(group => group.has('ended')) ? 'ended' : 'live');
}

function become(is) {
  if (link.is !== is) Object.assign(link, { is, since: Date.now() });
  tell();
}

/** The current time on the server's clock, which all timestamps use. */
export const now = () => Date.now() - link.skew;

/** The time of the last event, on the server's clock. */
export const lastHeard = () => clock(link.heard - link.skew);

/** A merge patch (RFC 7396) onto Maps. */
export function merge(target, patch) {
  for (const [name, value] of Object.entries(patch)) {
    if (value === null) target.delete(name);
    else if (typeof value === 'object' && !Array.isArray(value)) {
      if (!(target.get(name) instanceof Map)) target.set(name, new Map());
      merge(target.get(name), value);
    } else target.set(name, value);
  }
}

/** Loads the samples from before the page was opened, and merges them with those received since. */
async function remember() {
  for (const [key, group] of groups) {
    const before = await history({ group: key });
    if (!before) continue;

    const rows = before.totals.map((row, index) => completed(row, before.shares[index], before.handlers[index]));
    // behind a load balancer, another replica may have answered
    const known = before.process === group.get('process') ? rows : rows.map(ofWholeGroup);
    samples.set(key, joined(known, samples.get(key) ?? []));
  }
  tell();
}

/** Keeps only the time, and the lag and the throughput of the group. */
const ofWholeGroup = row => row.map((value, index) => ([0, 1, 5].includes(index) ? value : null));

const completed = (row, [lagHere, elsewhere], handlers) => [...row, lagHere, elsewhere === null ? null : row[2] + elsewhere, ...handlers];

function add(key, row) {
  const rows = samples.get(key) ?? [];
  if (rows.at(-1)?.[0] >= row[0]) return;
  rows.push(row);
  samples.set(key, rows.slice(-MOST_SAMPLES));
}

/** The URL of a route. fetch rejects a relative one if the page's own URL has credentials. */
export const route = (name, query) => new URL(`${name}?${new URLSearchParams(query)}`, location.origin + location.pathname);

/** Fetches history from the server; null on failure. */
export async function history(query) {
  // this process has no history of a group that only a peer has
  if (groups.get(query.group)?.get('process') === '') return null;

  try {
    const answer = await fetch(route('history', query));
    return answer.ok ? await answer.json() : null;
  } catch {
    return null;
  }
}
