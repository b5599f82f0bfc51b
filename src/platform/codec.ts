/** Abstracts the compression of a block's zstd frames (rules C5, I1 in docs/protocol.md). */
export interface Codec {
  /** Compresses one independent frame on the calling thread. Intended for inputs up to about 150 KB. */
  compress(raw: Uint8Array): Uint8Array;
  /**
   * Decompresses a frame. The result is a view of `scratch` if that is longer than `rawBytes`. Throws if the frame is
   * corrupt or does not contain exactly `rawBytes` bytes.
   */
  decompress(frame: Uint8Array, rawBytes: number, scratch?: Uint8Array): Uint8Array;
}
