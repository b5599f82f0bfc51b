/**
 * A change as an event. The leader puts each new change into the log, so its event has a place there like those of blocks: all nodes
 * have it, and each listener gets it once.
 */
import { changeText } from '../../common/change-text.ts';
import type { Change } from '../../common/http-answers.ts';
import type { Entry } from '../../raft/types.ts';
import type { BlockEvent, EventName, VisibleEventFilter } from '../block-event.ts';

export const noticeOf = (change: Change): Uint8Array => Buffer.from(JSON.stringify(change));

export const changeIn = ({ payload }: Pick<Entry, 'payload'>): Change =>
  JSON.parse(Buffer.from(payload).toString()) as Change;

/** null: the filter leaves it out. */
export function changeEvent(
  change: Change,
  { visibility, onlyErrors }: VisibleEventFilter,
  { id, source }: EventName,
): BlockEvent | null {
  if (!visibility.allowsService(change.service) || (onlyErrors && change.kind !== 'failed')) return null;
  const event = {
    specversion: '1.0',
    id,
    source,
    type: 'io.quorate.change.found',
    // oxlint-disable-next-line no-restricted-globals -- It formats a time, and does not read the clock.
    time: new Date(change.sinceMs[0]).toISOString(),
    datacontenttype: 'application/json',
    // Chat programs show it.
    text: changeText(change),
    data: change,
  };
  return { id, json: JSON.stringify(event) };
}
