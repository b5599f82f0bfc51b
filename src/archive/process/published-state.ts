/**
 * Stores the owner's holds, deletions and file records under `state/` in the object store. An object is named
 * `EPOCH-KIND-CHECKSUM`, so it is written only when its content changes, and is verified when it is read. New objects
 * are written before old ones are removed. File records are split by day, so a new file rewrites only one small object.
 */
import { toError } from '../../common/errors.ts';
import { dayMs } from '../../common/units.ts';
import { sha256Hex } from '../../platform/digest.ts';
import { archivedFile, type SkippedFile, storedHold } from '../../store/log/archive-record.ts';
import { list, shape, string, wholeNumber } from '../../store/shape.ts';
import type { LocationSurvey, PublishedState } from '../location-control.ts';
import type { ObjectStore } from './object-store/object-store.ts';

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
  return [...Map.groupBy(state.files, ({ firstMs }) => Math.floor(firstMs / dayMs)).values()].map(encodeJson);
}

function decodeState(kind: string, bytes: Uint8Array): PublishedState {
  if (kind === 'deletions') return { kind, list: bytes };
  const value: unknown = JSON.parse(Buffer.from(bytes).toString());
  return kind === 'holds'
    ? { kind, ...parsePublishedHolds(value) }
    : { kind: 'files', files: list(archivedFile)(value) };
}

export async function publishState(store: ObjectStore, epoch: string, state: PublishedState): Promise<void> {
  const obsoleteKeys = new Set<string>();
  for await (const { key } of store.list(statePrefix))
    if (keyPattern.exec(key)?.[2] === state.kind) obsoleteKeys.add(key);
  for (const bytes of encodeState(state)) {
    const key = `${statePrefix}${epoch}-${state.kind}-${sha256Hex(bytes)}`;
    if (!obsoleteKeys.delete(key)) await store.putBytes(key, bytes);
  }
  for (const key of obsoleteKeys) await store.remove(key);
}

/** Reads the state of all clusters except the one with `ownEpoch`. Rejects if the store cannot be read. */
export async function readPublishedState(
  store: ObjectStore,
  ownEpoch: string,
): Promise<Pick<LocationSurvey, 'hasState' | 'publishedStates' | 'unreadableStateFiles'>> {
  const publishedStates: PublishedState[] = [];
  const unreadableStateFiles: SkippedFile[] = [];
  let hasState = false;
  for await (const { key, bytes } of store.list(statePrefix)) {
    const [, epoch, kind = '', checksum] = keyPattern.exec(key) ?? [];
    hasState ||= epoch !== undefined;
    if (epoch === undefined || epoch === ownEpoch) continue;
    const content = await store.read(key, 0, bytes + 1);
    // An owner that is not fenced yet has replaced the object since it was listed.
    if (content === null) continue;
    try {
      if (sha256Hex(content) !== checksum) throw new Error('its checksum does not match');
      publishedStates.push(decodeState(kind, content));
    } catch (error) {
      unreadableStateFiles.push({ name: key, reason: toError(error).message });
    }
  }
  return { hasState, publishedStates, unreadableStateFiles };
}
