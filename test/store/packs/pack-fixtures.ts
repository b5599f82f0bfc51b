/** Builds logs of real blocks, and packs, unpacks and alters them. */
import { constants, zstdCompressSync } from 'node:zlib';
import { limits } from '../../../src/common/limits.ts';
import { type Provenance, withProvenance } from '../../../src/otlp/provenance.ts';
import { walkExportSync } from '../../../src/otlp/walk.ts';
import type { Codec } from '../../../src/platform/codec.ts';
import { runSync } from '../../../src/platform/executor.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { asIndex, emptyLog, type Entry, type EntryKind, entryKinds } from '../../../src/raft/types.ts';
import { BlockBuilder } from '../../../src/store/blocks/block-builder.ts';
import { setLocalBlockId } from '../../../src/store/blocks/block-format.ts';
import { BlockMerger } from '../../../src/store/blocks/block-merger.ts';
import type { SummaryFormat } from '../../../src/store/blocks/block-summary.ts';
import { removeTracesSync, type TraceSet } from '../../../src/store/blocks/trace-removal.ts';
import { encodeEntry, withPurgedPayload } from '../../../src/store/log/entry.ts';
import { EntryRebuilder } from '../../../src/store/packs/entry-rebuilder.ts';
import { encodePack, entryBytesStream, PackStreams } from '../../../src/store/packs/pack-format.ts';
import { writePack } from '../../../src/store/packs/pack-writer.ts';
import { Pack } from '../../../src/store/packs/pack.ts';
import type { SeededRandom } from '../../support/seeded-random.ts';
import { makeEntryAfter } from '../entry-fixtures.ts';
import { UnusualExports } from './unusual-exports.ts';

export const logStartMs = 1_800_000_000_000;

/** Like another version of zstd, this codec produces different frames that the real codec can read. */
export const otherCodec: Codec = {
  ...realCodec,
  compress: (raw) => zstdCompressSync(raw, { params: { [constants.ZSTD_c_checksumFlag]: 1 } }),
};

export interface BlockOptions {
  readonly provenance?: Provenance;
  readonly format?: SummaryFormat;
  /** A block that exceeds this size has several frames and a summary. */
  readonly frameBytes?: number;
  readonly bootId?: string;
}

/** Selects the traces whose ID ends in an even byte. */
export const evenTraces: TraceSet = {
  has: (bytes, offset) => (bytes[offset + 15] as number) % 2 === 0,
  hasFingerprint: () => true,
};
export const allTraces: TraceSet = { has: () => true, hasFingerprint: () => true };

export class LogBuilder {
  readonly entries: Entry[] = [];
  term = 1;
  timeMs = logStartMs;
  readonly #codec: Codec;
  #counter = 0;

  constructor(codec: Codec = realCodec) {
    this.#codec = codec;
  }

  /** Returns a block with the accepted spans of the exports. Throws unless all of those fit. */
  createBlock(requests: readonly Uint8Array[], options: BlockOptions = {}): Uint8Array {
    const { format = 2, frameBytes = limits.frameRawBytesTarget, bootId = '5f'.repeat(16) } = options;
    const builder = new BlockBuilder({ codec: this.#codec, bootId, frameRawBytesTarget: frameBytes });
    for (const request of requests) {
      const walked = walkExportSync(request, limits);
      const scopes = options.provenance ? withProvenance(walked.scopes, options.provenance) : walked.scopes;
      if (builder.add(request, { ...walked, scopes }) < walked.spanCount)
        throw new Error('the exports do not fit into one block');
    }
    this.#counter += 1;
    return builder.seal(this.#counter, this.timeMs - 3, format).payload;
  }

  append(kind: EntryKind, payload: Uint8Array): this {
    const { term, timeMs } = this;
    this.entries.push(makeEntryAfter(this.entries.at(-1) ?? emptyLog, { kind, payload, term, timeMs }));
    this.timeMs += 7;
    return this;
  }

  appendBlock(requests: readonly Uint8Array[], options: BlockOptions = {}): this {
    return this.append('block', this.createBlock(requests, options));
  }

  /** Rewrites the last entry, as a deletion does. */
  purge(traces: TraceSet): this {
    const entry = this.entries.pop() as Entry;
    const payload = removeTracesSync(entry.payload, traces, this.#codec);
    this.entries.push(withPurgedPayload(entry, payload, asIndex(entry.index + 5)));
    return this;
  }
}

const otherKinds = (Object.keys(entryKinds) as EntryKind[]).filter((kind) => kind !== 'block');

/** Returns entries of every kind. The blocks hold unusual spans, and may be merged, local, rewritten or emptied. */
export function createRandomLog(random: SeededRandom, entryCount: number, codec: Codec = realCodec): Entry[] {
  const log = new LogBuilder(codec);
  const exports = new UnusualExports(random, logStartMs, random.between(1, 30));
  const createBlock = (frameBytes: number): Uint8Array =>
    log.createBlock(
      Array.from({ length: random.between(1, 2) }, () => exports.next(random.pick([1, 2, 5, 20]))),
      { frameBytes, format: random.pick([1, 2]), bootId: random.pick(['00', '5f', 'ff']).repeat(16) },
    );
  while (log.entries.length < entryCount) {
    if (random.below(8) === 0) log.term += random.pick([1, 2 ** 33]);
    if (random.below(8) === 0) log.timeMs += random.pick([-1_000, 60_000, 2 ** 33]);
    const choice = random.below(8);
    if (choice === 0) {
      log.append(random.pick(otherKinds), random.bytes(random.pick([0, 1, 200])));
      continue;
    }
    const merged = choice === 1 ? new BlockMerger(codec).merge([createBlock(50_000), createBlock(50_000)]) : null;
    const payload = merged ?? createBlock(random.pick([300, 2_000, 50_000]));
    if (choice === 2)
      setLocalBlockId(payload, { origin: 'ab'.repeat(8), start: log.timeMs, number: random.pick([1, 2 ** 40]) });
    log.append('block', payload);
    if (random.below(6) === 0) log.purge(random.pick([evenTraces, evenTraces, allTraces]));
  }
  return log.entries;
}

export const packEntries = (entries: readonly Entry[], codec: Codec = realCodec): Uint8Array =>
  runSync(writePack(entries, codec));

export function unpackEntries(record: Uint8Array, codec: Codec = realCodec): Entry[] {
  const pack = new Pack(record, codec);
  return runSync(new EntryRebuilder(codec).rebuildRange(pack, pack.first, pack.last));
}

/** Returns the stored form of an entry as a string, which is much faster to compare than an array. */
export const formatRecord = (entry: Entry): string => Buffer.from(encodeEntry(entry)).toString('base64');

/** Returns a pack with a valid checksum in which `alter` has modified one stream. No stream may have several chunks. */
export function alterStream(
  record: Uint8Array,
  stream: number,
  alter: (bytes: Buffer) => void,
  codec: Codec = realCodec,
): Uint8Array {
  const original = new PackStreams(record, codec, (bytes) => new Uint8Array(bytes));
  const streams = Array.from({ length: entryBytesStream + 1 }, (_, number) => {
    const bytes = Buffer.from(original.read(number));
    if (number === stream) alter(bytes);
    return [bytes];
  });
  const { first, last, sizes } = original;
  return runSync(encodePack({ first, last, entryBytes: sizes.entryBytes }, streams, codec));
}
