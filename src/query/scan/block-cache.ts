/**
 * An LRU cache of the blocks that a search has opened, with their decompressed frames. Reading a trace that the scan
 * found usually needs the same blocks again.
 */
import type { Codec } from '../../platform/codec.ts';
import type { Entry, LogIndex } from '../../raft/types.ts';
import { BlockReader } from '../../store/blocks/block-reader.ts';
import type { LogBlockSource } from '../read-view.ts';
import type { CandidateBlock } from './candidate-blocks.ts';

/** Measured after decompression. */
const maxCachedBytes = 16 * 1024 * 1024;
const allFrames = 0xff;

type Frame = ReturnType<BlockReader['frame']>;

export class OpenBlock {
  readonly reader: BlockReader;
  readonly #isRewritten: boolean;
  readonly #frames: (Frame | undefined)[] = [];
  /** The total size of the decompressed frames. */
  decompressedBytes = 0;

  constructor({ payload, rewritten }: Entry, codec: Codec) {
    this.reader = new BlockReader(payload, codec);
    this.#isRewritten = rewritten !== undefined;
  }

  /**
   * Returns the frames to scan. Removing deleted traces renumbers the frames of a block, so the mask of a summary that
   * was read earlier does not apply to a rewritten block.
   */
  getFrameMask({ frameMask, sampleMask = allFrames }: CandidateBlock): number {
    return this.#isRewritten ? sampleMask : frameMask;
  }

  frame(frameNumber: number): Frame {
    return this.#frames[frameNumber] ?? this.#cacheFrame(frameNumber, this.reader.frame(frameNumber));
  }

  /**
   * Returns the frames selected by `frameMask` whose spans may contain `substring`, either themselves or in the data
   * that the block's spans share. A null `substring` excludes nothing. Frames are decompressed into `scratch`, and
   * cached only if they contain the substring.
   */
  *findFrames(substring: Buffer | null, frameMask: number, scratch: Uint8Array): Generator<void, number[], void> {
    const { reader } = this;
    const requestedFrames = Array.from({ length: reader.frameCount }, (_, frameNumber) => frameNumber).filter(
      (frameNumber) => (frameMask & (1 << (frameNumber & 7))) !== 0,
    );
    if (substring === null || requestedFrames.length === 0) return requestedFrames;
    const matchingFrames = new Set<number>();
    // Start with the last frame, because it also holds the shared resources and scopes.
    for (const frameNumber of new Set([reader.frameCount - 1, ...requestedFrames])) {
      const { raw, end } = this.#frames[frameNumber] ?? reader.frame(frameNumber, scratch);
      const offset = Buffer.from(raw.buffer, raw.byteOffset, raw.length).lastIndexOf(substring);
      if (offset >= 0 && offset + substring.length > end) return requestedFrames;
      if (offset >= 0) {
        matchingFrames.add(frameNumber);
        if (this.#frames[frameNumber] === undefined) this.#cacheFrame(frameNumber, { raw: raw.slice(), end });
      }
      yield;
    }
    return requestedFrames.filter((frameNumber) => matchingFrames.has(frameNumber));
  }

  #cacheFrame(frameNumber: number, frame: Frame): Frame {
    this.#frames[frameNumber] = frame;
    this.decompressedBytes += frame.raw.length;
    return frame;
  }
}

export class OpenBlockCache {
  readonly #codec: Codec;
  /** Ordered from least to most recently used. */
  readonly #blocks = new Map<string, OpenBlock>();

  constructor(codec: Codec) {
    this.#codec = codec;
  }

  /** Resolves with null if the entry has expired or is not a block. */
  async open({ log, read }: LogBlockSource, index: LogIndex): Promise<OpenBlock | null> {
    const key = `${log} ${index}`;
    let block = this.#blocks.get(key);
    if (block === undefined) {
      const entry = await read(index);
      if (entry?.kind !== 'block') return null;
      block = new OpenBlock(entry, this.#codec);
    } else this.#blocks.delete(key);
    this.#blocks.set(key, block);
    this.#evict();
    return block;
  }

  /** Evicts the least recently used blocks. They remain valid for callers that still hold them. */
  #evict(): void {
    let bytes = 0;
    for (const block of this.#blocks.values()) bytes += block.decompressedBytes;
    for (const [key, block] of this.#blocks) {
      if (bytes <= maxCachedBytes) return;
      this.#blocks.delete(key);
      bytes -= block.decompressedBytes;
    }
  }
}
