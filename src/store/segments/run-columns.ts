/**
 * The columns of a run index (see runs/run-format.ts). Their names are part of the on-disk format.
 *
 * Most traces cross several services, so their IDs would dominate the index if each part stored them. Only the first
 * part that has a trace, which is the smallest, stores its ID, and the others refer to it. A scan of a small service
 * therefore never reads the IDs of a large one.
 */
import { traceIdBytes } from '../../otlp/constants.ts';
import { decodeLatin1 } from '../../otlp/encoded-fields.ts';
import { listMapNames } from '../../otlp/map-entries.ts';
import type { WaitingJob } from '../../platform/waiting-job.ts';
import { toDataView } from '../record.ts';
import { CorruptionError } from '../storage-errors.ts';
import { ByteWriter, VarintReader } from '../varint.ts';
import { assertFullyRead } from './scan-index-format.ts';
import type { IndexedPart } from './segment.ts';
import { decodeDurations } from './slot-encodings.ts';

export const runColumns = {
  // These two describe the whole run.
  scopes: 'scopes',
  entryTimes: 'entry times',
  /** Has no data. It is listed if the directory lacks an attribute that may be a map. */
  unlistedMaps: 'unlisted maps',
  slotScopes: 'slot scopes',
  root: 'root',
  entries: 'entries',
  starts: 'starts',
  durationSizes: 'duration sizes',
  durationBits: 'duration bits',
  slotTraces: 'slot traces',
  traceReferences: 'trace references',
  traceIds: 'trace IDs',
} as const;

export const toTagColumn = (tag: number): string => `tag ${tag}`;
export const toAttributeColumn = (key: Uint8Array): string => `@${decodeLatin1(key)}`;

/** Returns the keys of attributes, and those of the maps that may have them as entries. */
export function listStoredKeys(names: readonly string[]): { readonly keys: Buffer[]; readonly mapKeys: Buffer[] } {
  const mapNames = new Set(names.flatMap(listMapNames)).difference(new Set(names));
  return { keys: names.map((name) => Buffer.from(name)), mapKeys: Array.from(mapNames, (name) => Buffer.from(name)) };
}

/** Returns the columns that hold some attributes. A map that the directory does not list usually does not exist. */
export const listAttributeColumns = (
  part: IndexedPart,
  { keys, mapKeys }: ReturnType<typeof listStoredKeys>,
): string[] => [
  ...keys.map(toAttributeColumn),
  ...mapKeys
    .map(toAttributeColumn)
    .filter((column) => part.hasColumn(column) || part.hasColumn(runColumns.unlistedMaps)),
];

export function* loadDurations(part: IndexedPart): WaitingJob<Float64Array> {
  const sizes = yield* part.readSection(runColumns.durationSizes);
  return decodeDurations({ sizes, bits: yield* part.readSection(runColumns.durationBits) });
}

/** Per trace of a part: the part that stores its ID, and the position there, which ascends for each owner. */
export function encodeTraceReferences(owners: Uint32Array, positions: Uint32Array): Uint8Array {
  const nextPositions: number[] = [];
  const skips = positions.map((position, trace) => {
    const skip = position - (nextPositions[owners[trace] as number] ?? 0);
    nextPositions[owners[trace] as number] = position + 1;
    return skip;
  });
  const writer = new ByteWriter();
  writer.writeVarint(owners.length);
  writer.writeVarints(owners);
  writer.writeVarints(skips);
  return writer.bytes;
}

/** Returns the IDs of a part's traces. */
export function* loadTraceIds(part: IndexedPart): WaitingJob<Uint8Array> {
  const reader = new VarintReader(yield* part.readSection(runColumns.traceReferences));
  const owners = reader.readUint32Array(reader.readVarint());
  const skips = reader.readUint32Array(owners.length);
  assertFullyRead(reader);
  const isNeeded = new Uint8Array(part.number + 1);
  for (let trace = 0; trace < owners.length; trace += 1) isNeeded[owners[trace] as number] = 1;
  const sources: (DataView | undefined)[] = [];
  for (const [owner, flag] of isNeeded.entries())
    sources.push(flag === 0 ? undefined : toDataView(yield* part.readSection(runColumns.traceIds, owner)));
  return gatherTraceIds(owners, skips, sources);
}

function gatherTraceIds(
  owners: Uint32Array,
  skips: Uint32Array,
  sources: readonly (DataView | undefined)[],
): Uint8Array {
  const ids = new DataView(new ArrayBuffer(traceIdBytes * owners.length));
  const nextOffsets = new Uint32Array(sources.length);
  for (let trace = 0; trace < owners.length; trace += 1) {
    const owner = owners[trace] as number;
    const source = sources[owner];
    const offset = (nextOffsets[owner] as number) + traceIdBytes * (skips[trace] as number);
    if (source === undefined || offset + traceIdBytes > source.byteLength)
      throw new CorruptionError('run index', 'reference to a missing trace ID');
    for (let byte = 0; byte < traceIdBytes; byte += 4)
      ids.setInt32(traceIdBytes * trace + byte, source.getInt32(offset + byte, true), true);
    nextOffsets[owner] = offset + traceIdBytes;
  }
  return new Uint8Array(ids.buffer);
}
