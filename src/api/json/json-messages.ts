/** Messages between the main thread and a JSON worker. Every question with a `number` gets one answer. */
import type { DecodedExport } from '../../otlp/json/json-decode.ts';

/** Limits on the content of a JSON export. */
export interface DecodeLimits {
  readonly anyValueDepthMax: number;
}

/** What a worker gets at its start. */
export interface WorkerData {
  readonly nice: number;
}

export type ToWorker =
  /** Begins a text and asks for its first chunk. */
  | { readonly kind: 'encode'; readonly number: number; readonly text: number; readonly traces: Uint8Array }
  | { readonly kind: 'more'; readonly number: number; readonly text: number }
  /** The rest of the text is not needed. */
  | { readonly kind: 'forget'; readonly text: number }
  | {
      readonly kind: 'decode';
      readonly number: number;
      readonly body: Uint8Array;
      readonly limits: DecodeLimits;
    };

export interface Chunk {
  readonly bytes: Uint8Array;
  readonly isLast: boolean;
}

export type FromWorker =
  | { readonly kind: 'chunk'; readonly number: number; readonly chunk: Chunk }
  | { readonly kind: 'decoded'; readonly number: number; readonly decoded: DecodedExport }
  | {
      readonly kind: 'failed';
      readonly number: number;
      readonly name: string;
      readonly message: string;
      readonly field: string | null;
    };

/**
 * The bytes in a buffer that holds nothing else, so that it can be transferred to another thread without a copy. A
 * transfer takes the buffer away from every other view of it, and cloning a view would copy the whole buffer.
 */
export function owned(bytes: Uint8Array): Uint8Array<ArrayBuffer> {
  const { buffer } = bytes;
  return buffer instanceof ArrayBuffer && buffer.byteLength === bytes.byteLength
    ? new Uint8Array(buffer)
    : new Uint8Array(bytes);
}
