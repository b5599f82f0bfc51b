/**
 * Decodes Snappy request bodies. Snappy has two formats: a single block, and a stream of frames with checksums
 * (google/snappy, framing_format.txt). The OpenTelemetry Collector sends the framed format as both `snappy` and
 * `x-snappy-framed`, so the format is detected from the first bytes.
 */
import { maskedCrc32c } from '../../platform/crc32c.ts';
import { snappyDecompressInto, parseSnappyHeader } from '../../platform/snappy.ts';

const streamHeader = Buffer.from('\u00ff\u0006\u0000\u0000sNaPpY', 'latin1');
const frameHeaderSizeBytes = 4;
const checksumSizeBytes = 4;
/** The largest frame that the format allows. The largest request has 1,024 frames of this size. */
const maxDecompressedFrameBytes = 64 * 1024;
/** Allows for an encoder that flushes after every KiB. */
const maxFrames = 65 * 1024;
const [compressedKind, uncompressedKind, firstSkippableKind] = [0x00, 0x01, 0x80];

interface Frame {
  /** The size after decompression. */
  readonly rawBytes: number;
  readonly bytes: Uint8Array;
  readonly isCompressed: boolean;
  /** Checksum of the decompressed bytes. Null for the block format. */
  readonly checksum: number | null;
}

export interface SnappyBody {
  /** The decompressed size that the body declares. */
  readonly rawBytes: number;
  /**
   * Decompresses the body into `output`, whose length must be `rawBytes`. Yields after each frame. Throws a RangeError
   * if the body is corrupt.
   */
  readonly decompress: (output: Uint8Array) => Generator<void, void, void>;
}

/** Reads the declared sizes without decompressing anything. Throws a RangeError if the body is corrupt. */
export function openSnappy(body: Buffer): SnappyBody {
  // An empty body is a stream without frames.
  const isFramed = body.length === 0 || body.subarray(0, streamHeader.length).equals(streamHeader);
  const frames = isFramed
    ? [...parseFrames(body)]
    : [{ rawBytes: parseSnappyHeader(body).rawBytes, bytes: body, isCompressed: true, checksum: null }];
  return {
    rawBytes: frames.reduce((sum, { rawBytes }) => sum + rawBytes, 0),
    decompress: function* (output) {
      let outputOffset = 0;
      for (const { rawBytes, bytes, isCompressed, checksum } of frames) {
        const frameOutput = output.subarray(outputOffset, outputOffset + rawBytes);
        if (isCompressed) yield* snappyDecompressInto(bytes, frameOutput);
        else frameOutput.set(bytes);
        if (checksum !== null && maskedCrc32c(frameOutput) !== checksum) throw new RangeError('checksum mismatch');
        outputOffset += rawBytes;
        yield;
      }
    },
  };
}

function* parseFrames(body: Buffer): Generator<Frame, void, void> {
  let frameCount = 0;
  for (let offset = 0; offset < body.length;) {
    frameCount += 1;
    if (frameCount > maxFrames) throw new RangeError(`more than ${maxFrames} frames`);
    if (offset + frameHeaderSizeBytes > body.length) throw new RangeError('truncated frame');
    const kind = body.readUInt8(offset);
    const payloadOffset = offset + frameHeaderSizeBytes;
    offset = payloadOffset + body.readUIntLE(offset + 1, 3);
    if (offset > body.length) throw new RangeError('truncated frame');
    if (kind >= firstSkippableKind) continue;
    if (kind > uncompressedKind || offset - payloadOffset < checksumSizeBytes)
      throw new RangeError(`invalid frame of type ${kind}`);
    const bytes = body.subarray(payloadOffset + checksumSizeBytes, offset);
    const checksum = body.readUInt32LE(payloadOffset);
    const isCompressed = kind === compressedKind;
    const rawBytes = isCompressed ? parseSnappyHeader(bytes).rawBytes : bytes.length;
    if (rawBytes > maxDecompressedFrameBytes) throw new RangeError(`frame exceeds ${maxDecompressedFrameBytes} bytes`);
    yield { rawBytes, bytes, isCompressed, checksum };
  }
}
