/**
 * The filter of a log file in a bucket: the distinct fingerprints of the file's traces. A Bloom filter would be smaller,
 * but a deletion of thousands of traces would match every file. The checksum covers the key of the log file, so another
 * file's filter is rejected.
 *
 *   checksum u32 | count u32 | fingerprints
 */
import { crc32 } from 'node:zlib';
import { realCodec } from '../../platform/real/codec.ts';
import type { Entry } from '../../raft/types.ts';
import { BlockReader } from '../../store/blocks/block-reader.ts';
import {
  fingerprintBytes,
  FingerprintTable,
  readFingerprint,
  writeFingerprint,
} from '../../store/blocks/fingerprint.ts';
import type { TraceSet } from '../../store/blocks/trace-removal.ts';
import { checksumBytes, toDataView, verifyChecksum, writeChecksum } from '../../store/record.ts';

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
export function hasAnyFingerprint(filter: Uint8Array, logKey: string, traces: TraceSet): boolean {
  const view = toDataView(verifyChecksum(filter, `the filter of ${logKey}`, crc32(logKey)));
  for (let i = 0; i < view.getUint32(0); i += 1)
    if (traces.hasFingerprint(readFingerprint(view, countBytes + fingerprintBytes * i))) return true;
  return false;
}
