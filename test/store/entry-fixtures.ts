/** Builds hash-chained log entries for tests. */
import * as fc from 'fast-check';
import type { Entry, LogPosition } from '../../src/raft/types.ts';
import { asIndex, asTerm, emptyLog } from '../../src/raft/types.ts';
import { hashPayload, sealEntry } from '../../src/store/log/entry.ts';

export const toUtf8 = (text: string): Uint8Array => new Uint8Array(Buffer.from(text));

export function makeEntryAfter(
  previous: LogPosition,
  fields: { term?: number; timeMs?: number; payload?: Uint8Array; kind?: Entry['kind'] } = {},
): Entry {
  const payload = fields.payload ?? toUtf8(`payload ${previous.index + 1}`);
  return sealEntry({
    index: asIndex(previous.index + 1),
    term: asTerm(fields.term ?? Math.max(1, previous.term)),
    kind: fields.kind ?? (payload.length === 0 ? 'noop' : 'block'),
    timeMs: fields.timeMs ?? 1_000 + previous.index,
    previousHash: previous.hash,
    payloadHash: hashPayload(payload),
    payload,
  });
}

/**
 * Returns one entry for each element of `terms`, chained to `previous`. A different `salt` produces different hashes.
 */
export function makeEntriesAfter(previous: LogPosition, terms: readonly number[], salt = ''): Entry[] {
  const entries: Entry[] = [];
  for (const term of terms) {
    const last = entries.at(-1) ?? previous;
    entries.push(makeEntryAfter(last, { term, payload: toUtf8(`${salt}${last.index + 1} in term ${term}`) }));
  }
  return entries;
}

/** Returns a log of `length` entries in term 1. */
export const makeChain = (length: number): Entry[] => makeEntriesAfter(emptyLog, Array<number>(length).fill(1));

export const anyPayload = fc.uint8Array({ maxLength: 200 });
