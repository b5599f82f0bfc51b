/** Serializes a block: its header, directory and frames. See block-format.ts for the layout. */
import { crc32 } from '../../platform/digest.ts';
import {
  blockFormatVersion,
  type BlockHeader,
  blockMagic,
  frameRecordBytes,
  headerOffsets,
  sectionHeaderBytes,
  sectionTags,
} from './block-format.ts';
import { fingerprintBytes, type FingerprintTable, writeFingerprint } from './fingerprint.ts';
import type { ClosedFrame, FrameWriter } from './frame-writer.ts';
import { setUint64, toDataView, writeChecksum } from '../record.ts';
import { measureVarint, writeVarint } from '../varint.ts';

/** The value high * 2^32 + low. */
export interface Uint64 {
  readonly high: number;
  readonly low: number;
}

export const toBigInt = ({ high, low }: Uint64): bigint => (BigInt(high) << 32n) | BigInt(low);

export interface BlockContent extends Omit<BlockHeader, 'id' | 'traceCount' | 'firstFrameOffset'> {
  readonly traces: FingerprintTable;
  readonly frames: Pick<FrameWriter, 'closedFrames' | 'sliceTraces' | 'sliceLengths'>;
  /** Optional sections, such as the summary or the IDs of merged blocks. */
  readonly extraSections: readonly Section[];
}

export type Section = readonly [tag: number, bytes: Uint8Array];

/** Returns no section if the count is 0. */
export function encodeRecordCount(recordCount: number): Section[] {
  const bytes = new Uint8Array(4);
  toDataView(bytes).setUint32(0, recordCount);
  return recordCount === 0 ? [] : [[sectionTags.recordCount, bytes]];
}

export function encodeBlock(content: BlockContent): Uint8Array {
  const { frames, traces } = content;
  const { closedFrames } = frames;
  const sections: readonly Section[] = [
    [sectionTags.frames, encodeFrames(closedFrames)],
    [sectionTags.fingerprints, encodeFingerprints(frames.sliceTraces, traces)],
    [sectionTags.lengths, encodeLengths(frames.sliceLengths)],
    ...content.extraSections,
  ];
  const directoryBytes = sections.reduce((sum, [, bytes]) => sum + sectionHeaderBytes + bytes.length, 0);
  const firstFrameOffset = headerOffsets.end + directoryBytes;
  const payload = new Uint8Array(
    firstFrameOffset + closedFrames.reduce((sum, { compressed }) => sum + compressed.length, 0),
  );
  writeHeader(payload, content, directoryBytes);
  let offset: number = headerOffsets.end;
  for (const [tag, bytes] of sections) {
    payload[offset] = tag;
    toDataView(payload).setUint32(offset + 1, bytes.length);
    payload.set(bytes, offset + sectionHeaderBytes);
    offset += sectionHeaderBytes + bytes.length;
  }
  writeChecksum(payload.subarray(0, firstFrameOffset));
  for (const { compressed } of closedFrames) {
    payload.set(compressed, offset);
    offset += compressed.length;
  }
  return payload;
}

function writeHeader(payload: Uint8Array, content: BlockContent, directoryBytes: number): void {
  const view = toDataView(payload);
  view.setUint32(headerOffsets.magic, blockMagic);
  view.setUint8(headerOffsets.version, blockFormatVersion);
  view.setUint8(headerOffsets.flags, content.flags);
  payload.set(Buffer.from(content.bootId, 'hex'), headerOffsets.bootId);
  setUint64(view, headerOffsets.counter, content.counter);
  view.setUint32(headerOffsets.spanCount, content.spanCount);
  view.setUint32(headerOffsets.traceCount, content.traces.size);
  view.setBigUint64(headerOffsets.minStart, content.minStartUnixNano);
  view.setBigUint64(headerOffsets.maxEnd, content.maxEndUnixNano);
  view.setUint32(headerOffsets.directoryBytes, directoryBytes);
}

function encodeFrames(frames: readonly ClosedFrame[]): Uint8Array {
  const section = new Uint8Array(frames.length * frameRecordBytes);
  const view = toDataView(section);
  for (const [position, { rawBytes, compressed, sliceCount }] of frames.entries()) {
    for (const [field, value] of [rawBytes, compressed.length, crc32(compressed), sliceCount].entries()) {
      view.setUint32(position * frameRecordBytes + 4 * field, value);
    }
  }
  return section;
}

function encodeFingerprints(sliceTraces: readonly number[], traces: FingerprintTable): Uint8Array {
  const section = new Uint8Array(sliceTraces.length * fingerprintBytes);
  const view = toDataView(section);
  for (const [slice, trace] of sliceTraces.entries())
    writeFingerprint(view, slice * fingerprintBytes, traces.at(trace));
  return section;
}

function encodeLengths(lengths: readonly number[]): Uint8Array {
  const section = new Uint8Array(lengths.reduce((sum, length) => sum + measureVarint(length), 0));
  let offset = 0;
  for (const length of lengths) offset = writeVarint(section, offset, length);
  return section;
}
