/**
 * A codec that does not compress: a frame is a length, a checksum and the raw bytes. It detects corruption as zstd
 * does, at a lower cost.
 */
import type { Codec } from '../../../src/platform/codec.ts';
import { crc32 } from '../../../src/platform/digest.ts';
import { getUint32 } from '../../../src/store/record.ts';
import { allocateBytes, copyBytes } from './copy-bytes.ts';

const headerBytes = 8;

export const simCodec: Codec = {
  compress(raw) {
    const frame = allocateBytes(headerBytes + raw.length);
    const view = new DataView(frame.buffer, frame.byteOffset, headerBytes);
    view.setUint32(0, raw.length);
    view.setUint32(4, crc32(raw));
    frame.set(raw, headerBytes);
    return frame;
  },
  decompress(frame, rawBytes) {
    if (frame.length < headerBytes) throw new Error(`truncated frame: ${frame.length} bytes`);
    const raw = copyBytes(frame.subarray(headerBytes));
    if (getUint32(frame, 0) !== raw.length || raw.length !== rawBytes)
      throw new Error(
        `frame length mismatch: expected ${rawBytes}, got ${raw.length} (header: ${getUint32(frame, 0)})`,
      );
    if (getUint32(frame, 4) !== crc32(raw)) throw new Error('frame checksum mismatch');
    return raw;
  },
};
