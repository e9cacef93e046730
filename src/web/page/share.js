// What the page says about a share group, whose partitions have several readers and neither owners nor commits.

import { count, counted, span, text } from './dom.js';

/** The titles and fields of what this process has done with a partition's records. */
export const RECORDS = [
  ['Locked', 'locked'], ['Accepted', 'accepted'], ['Rejected', 'rejected'], ['Released', 'released'],
  ['Redelivered', 'redelivered'], ['Lost locks', 'lost'], ['Last deliveries', 'last_deliveries'], ['Returned', 'returned'],
];

/** The ids of the members that read a partition. */
export const readers = it => it.get('share').get('members');

/** `read by 2 members`. */
export const readBy = it => `read by ${counted(readers(it).length, 'member')}`;

/** The sum of one of the `RECORDS`. */
export const total = (partitions, name) => partitions.reduce((sum, of) => sum + (of.it.get('share').get(name) ?? 0), 0);

/** In a share group, an element's `data-share` replaces its text, or hides it if the attribute is empty. */
export function drawWording(group) {
  for (const element of document.querySelectorAll('[data-share]')) {
    if (element.dataset.share === '') element.hidden = group.has('share');
    else {
      element.dataset.usual ??= element.textContent;
      text(element, group.has('share') ? element.dataset.share : element.dataset.usual);
    }
  }
}

/** The group's settings in one line. */
export function settingsOf(share) {
  return [
    `Lock duration: ${share.has('lock') ? span(share.get('lock')) : 'unknown'}`,
    `Delivery limit: ${share.get('delivery_limit') ?? 'unknown'}`,
    `Dead-letter topic of the brokers: ${share.get('dead_letter_topic') ?? 'none reported'}`,
  ].join(' · ');
}

/** The warnings that the brokers may drop records. */
export function risksOf(share, partitions) {
  const last = total(partitions, 'last_deliveries');
  const limit = share.has('delivery_limit') ? counted(share.get('delivery_limit'), 'delivery', 'deliveries') : 'its last delivery';
  return [
    last > 0 && `${count(last)} record${last === 1 ? ' has' : 's have'} reached the last delivery`,
    // a member knows the lock's duration only after it has read the group's settings
    share.has('lock') && !share.has('dead_letter_topic')
      && `The brokers report no dead-letter topic, so they drop a record that is unfinished after ${limit}. Set errors.deadletterqueue.topic.name on the group (Kafka 4.4).`,
  ].filter(Boolean);
}
