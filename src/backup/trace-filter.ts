/**
 * The filter of a log file: the distinct fingerprints of the file's traces. A Bloom filter would be smaller,
 * but a deletion of thousands of traces would match every file. The checksum covers the key of the log file, so another
 * file's filter is rejected.
 *
 *   checksum u32 | count u32 | fingerprints
 */
import { crc32 } from 'node:zlib';
import { realCodec } from '../platform/real/codec.ts';
import type { Entry } from '../raft/types.ts';
import { BlockReader } from '../store/blocks/block-reader.ts';
import {
  type Fingerprint,
  fingerprintBytes,
  FingerprintTable,
  readFingerprint,
  writeFingerprint,
} from '../store/blocks/fingerprint.ts';
import type { TraceSet } from '../store/blocks/trace-removal.ts';
import { checksumBytes, toDataView, verifyChecksum, writeChecksum } from '../store/record.ts';

const countBytes = 4;

export class TraceFilterBuilder {
  readonly #fingerprints = new FingerprintTable();

  add({ kind, payload }: Entry): void {
    if (kind !== 'block') return;
    for (const fingerprint of new BlockReader(payload, realCodec).fingerprints()) this.#fingerprints.add(fingerprint);
  }

  finish(logKey: string): Uint8Array {
    const filter = new Uint8Array(checksumBytes + countBytes + fingerprintBytes * this.#fingerprints.size);
    const view = toDataView(filter.subarray(checksumBytes));
    view.setUint32(0, this.#fingerprints.size);
    for (let i = 0; i < this.#fingerprints.size; i += 1)
      writeFingerprint(view, countBytes + fingerprintBytes * i, this.#fingerprints.at(i));
    writeChecksum(filter, crc32(logKey));
    return filter;
  }
}

/** Throws `CorruptionError`. */
export function readFilter(filter: Uint8Array, logKey: string): Iterable<Fingerprint> {
  const view = toDataView(verifyChecksum(filter, `the filter of ${logKey}`, crc32(logKey)));
  return {
    *[Symbol.iterator]() {
      for (let i = 0; i < view.getUint32(0); i += 1) yield readFingerprint(view, countBytes + fingerprintBytes * i);
    },
  };
}

export function mayContainTraces(
  fingerprints: Iterable<Fingerprint>,
  traces: Pick<TraceSet, 'hasFingerprint'>,
): boolean {
  for (const fingerprint of fingerprints) if (traces.hasFingerprint(fingerprint)) return true;
  return false;
}
