/**
 * Change events. The leader appends each newly detected change to the log as a `notice` entry. Like a block's event,
 * its event therefore has a log index: every node has the event, and each subscriber receives it once.
 */
import { formatChange } from '../../common/format-change.ts';
import type { DetectedChange } from '../../common/api-types.ts';
import type { Entry } from '../../raft/types.ts';
import type { BlockEvent, EventIdentity, VisibleEventFilter } from '../block-event.ts';

export const encodeChange = (change: DetectedChange): Uint8Array => Buffer.from(JSON.stringify(change));

export const decodeChange = ({ payload }: Pick<Entry, 'payload'>): DetectedChange =>
  JSON.parse(Buffer.from(payload).toString()) as DetectedChange;

/** Returns null if the filter excludes the change. */
export function createChangeEvent(
  change: DetectedChange,
  { visibility, onlyErrors }: VisibleEventFilter,
  { id, source }: EventIdentity,
): BlockEvent | null {
  if (!visibility.allowsService(change.service, change.tenant) || (onlyErrors && change.kind !== 'failed')) return null;
  const event = {
    specversion: '1.0',
    id,
    source,
    type: 'io.quorate.change.found',
    // oxlint-disable-next-line no-restricted-globals -- It formats a time, and does not read the clock.
    time: new Date(change.sinceMs[0]).toISOString(),
    datacontenttype: 'application/json',
    // Chat webhooks display this field.
    text: formatChange(change),
    data: change,
  };
  return { id, json: JSON.stringify(event) };
}
