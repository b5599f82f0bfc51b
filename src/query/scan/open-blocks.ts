/** Blocks that a search has opened, with their frames decompressed: a trace that it found often lies in them, too. */
import type { Codec } from '../../platform/codec.ts';
import type { LogIndex } from '../../raft/types.ts';
import { BlockReader } from '../../store/blocks/block-reader.ts';
import type { BlockSource } from '../read-view.ts';

/** Bytes before compression that are kept. */
const keptBytesMax = 16 * 1024 * 1024;

type Frame = ReturnType<BlockReader['frame']>;

export class OpenBlock {
  readonly reader: BlockReader;
  readonly #frames: (Frame | undefined)[] = [];
  /** Of the frames that are open. */
  bytes = 0;

  constructor(reader: BlockReader) {
    this.reader = reader;
  }

  frame(number: number): Frame {
    return this.#frames[number] ?? this.#keep(number, this.reader.frame(number));
  }

  /**
   * Of the frames whose numbers modulo 8 are bits of `frames`: those whose spans may have `text`, or all if it is null. Either
   * the text is in the frame, or the spans of the block share it. A job that can pause after each frame. Frames without the
   * text are opened in `room`, and not kept.
   */
  *framesWith(text: Buffer | null, frames: number, room: Uint8Array): Generator<void, number[], void> {
    const { reader } = this;
    const asked = Array.from({ length: reader.frameCount }, (_, number) => number).filter(
      (number) => (frames & (1 << (number & 7))) !== 0,
    );
    if (text === null || asked.length === 0) return asked;
    const found = new Set<number>();
    // The last frame comes first, because it also holds what the spans share.
    for (const number of new Set([reader.frameCount - 1, ...asked])) {
      const { raw, end } = this.#frames[number] ?? reader.frame(number, room);
      const at = Buffer.from(raw.buffer, raw.byteOffset, raw.length).lastIndexOf(text);
      if (at >= 0 && at + text.length > end) return asked;
      if (at >= 0) {
        found.add(number);
        if (this.#frames[number] === undefined) this.#keep(number, { raw: raw.slice(), end });
      }
      yield;
    }
    return asked.filter((number) => found.has(number));
  }

  #keep(number: number, frame: Frame): Frame {
    this.#frames[number] = frame;
    this.bytes += frame.raw.length;
    return frame;
  }
}

export class OpenBlocks {
  readonly #codec: Codec;
  /** The one used last at the end. */
  readonly #blocks = new Map<string, OpenBlock>();

  constructor(codec: Codec) {
    this.#codec = codec;
  }

  /** The block at `index`; null if it has expired, or if the entry is no block. */
  async open({ log, read }: BlockSource, index: LogIndex): Promise<OpenBlock | null> {
    const key = `${log} ${index}`;
    let block = this.#blocks.get(key);
    if (block === undefined) {
      const entry = await read(index);
      if (entry?.kind !== 'block') return null;
      block = new OpenBlock(new BlockReader(entry.payload, this.#codec));
    } else this.#blocks.delete(key);
    this.#blocks.set(key, block);
    this.#forget();
    return block;
  }

  /** Drops the blocks used least lately. Who still works on one keeps it. */
  #forget(): void {
    let bytes = 0;
    for (const block of this.#blocks.values()) bytes += block.bytes;
    for (const [key, block] of this.#blocks) {
      if (bytes <= keptBytesMax) return;
      this.#blocks.delete(key);
      bytes -= block.bytes;
    }
  }
}
