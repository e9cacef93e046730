// DOM and formatting helpers. Names are untrusted, so strings are only ever inserted as text.

export const byId = id => document.getElementById(id);

/** Controls, except tabs and line feeds. In a record that an error quotes, U+202E would reverse all that follows. */
const CONTROLS = /[^\P{Cc}\t\n]|[\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069]/gu;

/** Escapes the controls of a string, and returns any other value as it is. */
const visible = value => (typeof value === 'string' ? value.replace(CONTROLS, control => `\\u{${control.charCodeAt(0).toString(16)}}`) : value);

/** An element with attributes (functions are listeners) and children (strings become text). */
export function el(name, attributes = {}, ...children) {
  const element = document.createElement(name);
  set(element, attributes);
  element.append(...children.flat().filter(child => child !== null && child !== undefined).map(visible));
  return element;
}

const SVG = 'http://www.w3.org/2000/svg';

export function svg(name, attributes = {}, ...children) {
  const element = document.createElementNS(SVG, name);
  set(element, attributes);
  element.append(...children);
  return element;
}

function set(element, attributes) {
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === 'function') element.addEventListener(name, value);
    else if (name.startsWith('--')) element.style.setProperty(name, value);
    else if (value === true) element.setAttribute(name, '');
    else if (value !== false && value !== null && value !== undefined) element.setAttribute(name, value);
  }
}

/** Sets text only if it differs, which keeps the selection and avoids needless layout and screen reader output. */
export function text(element, value) {
  const shown = visible(value);
  if (element.textContent !== shown) element.textContent = shown;
}

/**
 * Reconciles the children of `parent` with `items` by key. Reused elements keep their focus.
 * `make(item)` gives an element; `update(element, item)` brings it up to date.
 */
export function keep(parent, items, key, make, update) {
  // a key may come twice
  const known = Map.groupBy([...parent.children], child => child.dataset.key);
  let place = parent.firstElementChild;
  for (const item of items) {
    const name = String(key(item));
    let child = known.get(name)?.shift();
    if (!child) {
      child = make(item);
      child.dataset.key = name;
    }
    if (child === place) place = place.nextElementSibling;
    else put(parent, child, place);
    update?.(child, item);
  }
  for (const gone of [...known.values()].flat()) gone.remove();
}

/** Moves an element and restores the focus inside it. */
function put(parent, child, place) {
  const focused = document.activeElement;
  const had = child.contains(focused);
  parent.insertBefore(child, place);
  if (had) focused.focus({ preventScroll: true });
}

const WHOLE = new Intl.NumberFormat(undefined, { maximumFractionDigits: 0 });
const SHORT = new Intl.NumberFormat(undefined, { notation: 'compact', maximumFractionDigits: 1 });

const ROUGH = new Intl.NumberFormat(undefined, { notation: 'compact', maximumFractionDigits: 0 });

export const count = number => number === undefined ? '–' : WHOLE.format(number);
export const short = number => number === undefined || number === null ? '–' : Math.abs(number) < 10000 ? WHOLE.format(number) : SHORT.format(number);

/** Like `short`, with a decimal for small numbers. */
export const fine = number => number === null ? '–' : number < 10 ? number.toLocaleString(undefined, { maximumFractionDigits: 1 }) : short(number);

/** One notation for all labels of an axis that ends at `most`. */
export const scale = most => (most < 10000 ? WHOLE : SHORT).format;

/** Whether a member in another process owns the partition, and only its commits are visible. */
export const isElsewhere = it => it.has('member') && !it.has('acked');

/** Whether a member in this process owns the partition. */
export const isHere = it => it.has('acked') && !it.has('peer');

/** Whether a member's own status is known, because it runs in this process or a peer reports it. */
export const isSeen = member => member.get('here') || member.has('peer');

/** Whether nothing is known of who reads the partition, because the group cannot be read. */
export const hasUnknownOwner = it => it.get('state') === 'unknown' && !it.has('member') && !it.get('share')?.get('members').length;

/** `1 member`, `3 members`. */
export const counted = (number, noun, plural = `${noun}s`) => `${count(number)} ${number === 1 ? noun : plural}`;

/** The lag that `troupe groups describe` shows. It is higher than the page's own by what is handled and not committed yet. */
export const lagFromCommit = it => (it.has('committed') && it.has('end') ? Math.max(0, it.get('end') - it.get('committed')) : undefined);

/** A partition's records a second, marked if that is an estimate from its commits. */
export const rateOf = it => (it.has('rate') ? `${it.has('acked') ? '' : '≈ '}${fine(it.get('rate'))}/s` : '–');

/** A partition's lag, marked if it is an upper bound. */
export const lagOf = it => (it.has('lag') ? `${isElsewhere(it) && it.get('lag') ? '≤ ' : ''}${count(it.get('lag'))}` : 'unknown');

/** The age of the oldest lag among partitions that are all here, or all elsewhere. */
export function ageOf(partitions) {
  const oldest = Math.max(1, ...partitions.map(it => it.get('age')));
  const age = Number.isNaN(oldest) ? 'age unknown' : `${span(oldest * 1000)} old`;
  return partitions.some(isElsewhere) ? `commit ${age}` : age;
}

/** In at most four characters, for small cells. */
export const tiny = number => number === undefined ? '–' : number < 1000 ? String(number) : number < 10000 ? SHORT.format(number) : ROUGH.format(number);

export function bytes(number) {
  const units = ['B', 'kB', 'MB', 'GB', 'TB'];
  let unit = 0;
  while (number >= 1000 && unit < units.length - 1) {
    number /= 1000;
    unit += 1;
  }
  return `${number < 10 && unit > 0 ? number.toFixed(1) : Math.round(number)} ${units[unit]}`;
}

const TIME = new Intl.DateTimeFormat(undefined, { hour: '2-digit', minute: '2-digit', second: '2-digit', hourCycle: 'h23' });
const DAY = new Intl.DateTimeFormat(undefined, { day: 'numeric', month: 'short' });

/** `10:42:03`, with the date unless it is today. */
export function clock(at) {
  const date = new Date(at);
  const today = new Date().toDateString() === date.toDateString();
  return today ? TIME.format(date) : `${DAY.format(date)} ${TIME.format(date)}`;
}

/** `4 s`, `12 min`, `3 h 20 min`, `2 d 4 h`. */
export function span(ms) {
  const seconds = Math.max(0, Math.round(ms / 1000));
  if (seconds < 60) return `${seconds} s`;
  const minutes = Math.floor(seconds / 60);
  if (minutes < 10) return seconds % 60 ? `${minutes} min ${seconds % 60} s` : `${minutes} min`;
  if (minutes < 60) return `${minutes} min`;
  const hours = Math.floor(minutes / 60);
  if (hours < 24) return minutes % 60 ? `${hours} h ${minutes % 60} min` : `${hours} h`;
  return hours % 24 ? `${Math.floor(hours / 24)} d ${hours % 24} h` : `${hours / 24} d`;
}

/** Describes a change in lag, given in records per second. */
export function trend(each) {
  if (each === undefined) return { is: 'unknown', sign: '', words: '' };
  if (each >= 0.5) return { is: 'growing', sign: '▲', words: `growing ${short(each)}/s` };
  if (each <= -0.5) return { is: 'falling', sign: '▼', words: `falling ${short(-each)}/s` };
  return { is: 'steady', sign: '', words: 'steady' };
}

/** The fragment that selects a partition. */
export const linkTo = ({ topic, number }) => `#partition=${encodeURIComponent(`${topic}/${number}`)}`;

/** A rebalance's triggers: `consumers changed, partitions changed`. */
export const reasons = it => it.get('reasons').join(', ').replaceAll('_', ' ');

/** Appends the `rows` that are newer than `before`. Each row begins with its time. */
export function joined(before, rows) {
  const last = before.at(-1)?.[0] ?? 0;
  return [...before, ...rows.filter(row => row[0] > last)];
}

/** The letter of a member by its mark: A to Z, then AA and so on. */
export function letter(mark) {
  if (mark === undefined) return '?';
  const last = String.fromCharCode(65 + mark % 26);
  return mark < 26 ? last : letter(Math.floor(mark / 26) - 1) + last;
}

/** What a mark looks like: a hue from green to violet (red and amber mean trouble; neighbours are far apart) and a pattern. */
export const look = mark => mark === undefined ? { class: 'nobody' } : { class: `own p${mark % 6}`, '--hue': 125 + Math.round(mark * 108.2 + 140) % 175 };

/** A member's letter in its colours. */
export function chip(mark, name) {
  return el('span', { ...look(mark), class: `chip ${look(mark).class}`, title: name }, el('b', {}, letter(mark)));
}
