/**
 * The payload of an `alert` entry (rule AL1 in docs/protocol.md): one line with the state of all rules, followed by one
 * with the event, which is empty if nothing changed. Both are JSON that only src/service/alerts interprets. The log
 * metadata carries the newest state across trims.
 *
 * The first line can be a *delta* instead: an array with the index of the previous `alert`
 * entry, followed by the parts of the new state. A part is either text, or a range of the previous state.
 */
import { isAlertDelta } from '../../raft/format-level.ts';
import type { AlertSnapshot, Entry } from '../../raft/types.ts';
import { parseJson } from '../record.ts';
import { logIndex, optional, type Reader, shape, storedEntryRef, string } from '../shape.ts';
import { CorruptionError } from '../storage-errors.ts';

type DeltaPart = string | [start: number, end: number];

const newline = 0x0a;
/** A range takes about as much space as this many characters. */
const minCopiedLength = 16;

export const alertSnapshot: Reader<AlertSnapshot> = shape({
  newest: storedEntryRef,
  state: string,
  fullIndex: optional(logIndex),
});

/** Returns the newest entry that has the whole state. The later ones cannot be applied without it. */
export const getFullStateIndex = (snapshot: AlertSnapshot | undefined): number =>
  snapshot?.fullIndex ?? snapshot?.newest.index ?? 0;

/** With `previous`, the state is encoded as a delta, unless that is longer. */
export function encodeAlertRecord(state: object, event: object | null, previous?: AlertSnapshot): Buffer {
  const full = JSON.stringify(state);
  const delta = previous && JSON.stringify([previous.newest.index, ...computeDelta(previous.state, full)]);
  const line = delta !== undefined && delta.length < full.length ? delta : full;
  return Buffer.from(`${line}\n${event === null ? '' : JSON.stringify(event)}`);
}

/** Divides JSON at its braces, so that each open alert is one piece. */
const splitAtBraces = (json: string): string[] => json.split(/(?=\{)|(?<=\})/);

function computeDelta(previous: string, next: string): DeltaPart[] {
  const offsets = new Map<string, number>();
  let offset = 0;
  for (const piece of splitAtBraces(previous)) {
    if (piece.length >= minCopiedLength) offsets.set(piece, offset);
    offset += piece.length;
  }
  const parts: DeltaPart[] = [];
  for (const piece of splitAtBraces(next)) {
    const [last, start] = [parts.at(-1), offsets.get(piece)];
    if (Array.isArray(last) && previous.startsWith(piece, last[1])) last[1] += piece.length;
    else if (start !== undefined) parts.push([start, start + piece.length]);
    else if (typeof last === 'string') parts[parts.length - 1] = last + piece;
    else parts.push(piece);
  }
  return parts;
}

/** Throws `CorruptionError` if the payload is malformed. */
export function splitAlertRecord({ index, payload }: Entry): Readonly<Record<'state' | 'event', Uint8Array>> {
  const end = payload.indexOf(newline);
  if (end < 0) throw new CorruptionError(`alert entry ${index}`, 'the state is not terminated');
  return { state: payload.subarray(0, end), event: payload.subarray(end + 1) };
}

/**
 * Returns undefined for a delta that does not follow `previous`. Then either `previous` is already newer, or the log
 * starts after the last full state, and a later entry has the next one.
 */
export function toAlertSnapshot(entry: Entry, previous: AlertSnapshot | undefined): AlertSnapshot | undefined {
  const [newest, { state }] = [{ index: entry.index, hash: entry.hash }, splitAlertRecord(entry)];
  if (!isAlertDelta(entry)) return { newest, state: Buffer.from(state).toString() };
  const [previousIndex, ...parts] = parseJson(state, `alert entry ${entry.index}`) as [number, ...DeltaPart[]];
  if (previous?.newest.index !== previousIndex) return undefined;
  return {
    newest,
    state: parts.map((part) => (typeof part === 'string' ? part : previous.state.slice(...part))).join(''),
    fullIndex: previous.fullIndex ?? previous.newest.index,
  };
}
