/**
 * Stores the owner's holds, deletions and file records under `state/` in the object store. An object is named
 * `EPOCH-KIND-CHECKSUM`, so it is written only when its content changes, and is verified when it is read. New objects
 * are written before old ones are removed.
 *
 * An object of a previous owner is kept while it is corrupt, or has a deletion that this cluster has not applied, so
 * that a repeated take-over still finds it.
 */
import { toError } from '../../common/errors.ts';
import { MiB } from '../../common/units.ts';
import { traceIdBytes } from '../../otlp/constants.ts';
import { sha256Hex } from '../../platform/digest.ts';
import { archivedFile, type SkippedFile, storedHold } from '../../store/log/archive-record.ts';
import { decodeDeletions } from '../../store/log/deletion-list.ts';
import { getDeletionTenant } from '../../store/log/tombstone-record.ts';
import { list, shape, string, wholeNumber } from '../../store/shape.ts';
import { toTraceSet } from '../../store/tombstone-set.ts';
import { parquetPrefixes, parseFileRange } from '../file-name.ts';
import {
  groupFilesByDay,
  type LocationOperations,
  type LocationSurvey,
  type OwnState,
  type PublishedState,
  type PublishRequest,
  type PublishResult,
} from '../location-control.ts';
import { parseObjectKey } from '../sweep.ts';
import type { ObjectStore } from '../../object-store/object-store.ts';

export type StateStore = Pick<ObjectStore, 'list' | 'read' | 'putBytes' | 'remove'>;

const maxPageBytes = MiB;
const statePrefix = 'state/';
const keyPattern = /^state\/([\da-f]{8})-(holds|files|deletions)-([\da-f]{32})$/;

const parsePublishedHolds = shape({
  holds: list(storedHold),
  asOf: shape({ epoch: string, term: wholeNumber, index: wholeNumber }),
});

const encodeJson = (value: unknown): Uint8Array => Buffer.from(JSON.stringify(value));

function encodeState(state: PublishedState): readonly Uint8Array[] {
  if (state.kind === 'holds') return [encodeJson({ holds: state.holds, asOf: state.asOf })];
  if (state.kind === 'deletions') return [state.list];
  return [...groupFilesByDay(state.files).values()].map(encodeJson);
}

/** Throws if the object is corrupt. */
function decodeState(key: string, bytes: Uint8Array): PublishedState {
  const [, , kind, checksum] = keyPattern.exec(key) ?? [];
  if (sha256Hex(bytes) !== checksum) throw new Error('its checksum does not match');
  if (kind === 'deletions') return { kind, list: bytes };
  const value: unknown = JSON.parse(Buffer.from(bytes).toString());
  return kind === 'holds'
    ? { kind, ...parsePublishedHolds(value) }
    : { kind: 'files', files: list(archivedFile)(value) };
}

export async function publishState(
  store: StateStore,
  { epoch, state, keptKeys = [] }: PublishRequest,
): Promise<PublishResult> {
  const oldSizesByKey = new Map<string, number>();
  for await (const { key, bytes } of store.list(statePrefix))
    if (keyPattern.exec(key)?.[2] === state.kind) oldSizesByKey.set(key, bytes);
  const keys: string[] = [];
  for (const bytes of encodeState(state)) {
    const key = `${statePrefix}${epoch}-${state.kind}-${sha256Hex(bytes)}`;
    if (!oldSizesByKey.delete(key)) await store.putBytes(key, bytes);
    keys.push(key);
  }
  if (keptKeys === 'all') return { keys, lacksKeptObject: false };
  if (!keptKeys.every((key) => oldSizesByKey.delete(key))) return { keys, lacksKeptObject: true };
  for (const [key, sizeBytes] of oldSizesByKey) {
    const foreignContent = keyPattern.exec(key)?.[1] === epoch ? null : await store.read(key, 0, sizeBytes + 1);
    if (foreignContent === null || isSuperseded(key, foreignContent, state)) await store.remove(key);
  }
  return { keys, lacksKeptObject: false };
}

/** Whether `state` makes this object of a previous owner obsolete. Returns false if the object is corrupt. */
function isSuperseded(key: string, content: Uint8Array, state: PublishedState): boolean {
  try {
    const previousState = decodeState(key, content);
    if (previousState.kind !== 'deletions' || state.kind !== 'deletions') return true;
    const deletedTraces = toTraceSet(decodeDeletions(state.list, 'published deletion list').parts);
    for (const part of decodeDeletions(previousState.list, key).parts)
      for (let offset = 0; offset < part.traceIds.length; offset += traceIdBytes)
        if (!deletedTraces.has(part.traceIds, offset, getDeletionTenant(part))) return false;
    return true;
  } catch {
    return false;
  }
}

/** Reads the state of all clusters except the one with `ownEpoch`. Rejects if the store cannot be read. */
export async function readPublishedState(
  store: StateStore,
  ownEpoch: string,
): Promise<Pick<LocationSurvey, 'hasState' | 'publishedStates' | 'unreadableStateFiles'>> {
  const publishedStates: PublishedState[] = [];
  const unreadableStateFiles: SkippedFile[] = [];
  let hasState = false;
  for await (const { key, bytes } of store.list(statePrefix)) {
    const [, epoch] = keyPattern.exec(key) ?? [];
    hasState ||= epoch !== undefined;
    if (epoch === undefined || epoch === ownEpoch) continue;
    const content = await store.read(key, 0, bytes + 1);
    // An owner that is not fenced yet has replaced the object since it was listed.
    if (content === null) continue;
    try {
      publishedStates.push(decodeState(key, content));
    } catch (error) {
      unreadableStateFiles.push({ name: key, reason: toError(error).message });
    }
  }
  return { hasState, publishedStates, unreadableStateFiles };
}

/** Implements `LocationOperations.readOwnState`. */
export async function readOwnState(
  store: StateStore,
  { epoch, knownKeys }: Parameters<LocationOperations['readOwnState']>[0],
): Promise<OwnState> {
  const known = new Set(knownKeys);
  const keys: string[] = [];
  const newStates: PublishedState[] = [];
  let [readBytes, hasMore] = [0, false];
  for await (const { key, bytes } of store.list(statePrefix)) {
    const [, keyEpoch, , checksum] = keyPattern.exec(key) ?? [];
    if (keyEpoch !== epoch) continue;
    if (!known.has(key)) {
      hasMore = readBytes >= maxPageBytes;
      if (hasMore) continue;
      const content = await store.read(key, 0, bytes + 1);
      if (content === null) throw new Error(`${key} was replaced while it was being read`);
      // A corrupt object is no evidence of another writer, and must not keep the owner from replacing it.
      if (sha256Hex(content) !== checksum) continue;
      newStates.push(decodeState(key, content));
      readBytes += bytes;
    }
    keys.push(key);
  }
  let lastFileIndex = 0;
  for (const prefix of knownKeys === null ? parquetPrefixes : [])
    for await (const { key } of store.list(prefix)) {
      const range = parseFileRange(parseObjectKey(key) ?? '');
      if (range?.epoch === epoch) lastFileIndex = Math.max(lastFileIndex, range.last);
    }
  return { keys, newStates, lastFileIndex, hasMore };
}
