/**
 * The payload of an `alert` entry (rule AL1 in docs/protocol.md): one line with the state of all rules, followed by one
 * with the event, which is empty if nothing changed. Both are JSON that only src/service/alerts interprets, so applying
 * an entry parses nothing. The log metadata carries the newest state across trims.
 */
import type { AlertSnapshot, Entry } from '../../raft/types.ts';
import { type Reader, shape, storedEntryRef, string } from '../shape.ts';
import { CorruptionError } from '../storage-errors.ts';

const newline = 0x0a;

export const alertSnapshot: Reader<AlertSnapshot> = shape({ newest: storedEntryRef, state: string });

export const encodeAlertRecord = (state: object, event: object | null): Buffer =>
  Buffer.from(`${JSON.stringify(state)}\n${event === null ? '' : JSON.stringify(event)}`);

/** Throws `CorruptionError` if the payload is malformed. */
export function splitAlertRecord({ index, payload }: Entry): Readonly<Record<'state' | 'event', Uint8Array>> {
  const end = payload.indexOf(newline);
  if (end < 0) throw new CorruptionError(`alert entry ${index}`, 'the state is not terminated');
  return { state: payload.subarray(0, end), event: payload.subarray(end + 1) };
}

export const toAlertSnapshot = (entry: Entry): AlertSnapshot => ({
  newest: { index: entry.index, hash: entry.hash },
  state: Buffer.from(splitAlertRecord(entry).state).toString(),
});
