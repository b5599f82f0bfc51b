/** Messages between the main thread and a JSON worker. Every request with a `requestId` gets exactly one response. */
import type { Signal } from '../../otlp/constants.ts';
import type { DecodedExport } from '../../otlp/json/json-decode.ts';
import type { JsonEncodeOptions } from '../../otlp/json/json-encode.ts';

/** Limits on the content of a JSON export. */
export interface DecodeLimits {
  readonly anyValueDepthMax: number;
}

export interface WorkerData {
  /** The Unix niceness by which the thread lowers its priority. */
  readonly nice: number;
}

export type JsonWorkerRequest =
  /** Starts encoding a stream, and requests its first chunk. */
  | {
      readonly kind: 'encode';
      readonly requestId: number;
      readonly streamId: number;
      readonly traces: Uint8Array;
      readonly options: JsonEncodeOptions;
    }
  /** Requests the next chunk of a stream. */
  | { readonly kind: 'more'; readonly requestId: number; readonly streamId: number }
  /** Discards the rest of a stream. */
  | { readonly kind: 'cancel'; readonly streamId: number }
  | {
      readonly kind: 'decode';
      readonly requestId: number;
      readonly body: Uint8Array;
      readonly limits: DecodeLimits;
      readonly signal?: Signal;
    };

export interface JsonChunk {
  readonly bytes: Uint8Array;
  readonly isLast: boolean;
}

export type JsonWorkerResponse =
  | { readonly kind: 'chunk'; readonly requestId: number; readonly chunk: JsonChunk }
  | { readonly kind: 'decoded'; readonly requestId: number; readonly decoded: DecodedExport }
  | {
      readonly kind: 'failed';
      readonly requestId: number;
      readonly name: string;
      readonly message: string;
      readonly field: string | null;
    };

/**
 * Returns the bytes in a buffer of their own, which can be transferred to another thread without a copy. A transfer
 * detaches the buffer from every other view, and cloning a view would copy its whole buffer.
 */
export function toTransferable(bytes: Uint8Array): Uint8Array<ArrayBuffer> {
  const { buffer } = bytes;
  return buffer instanceof ArrayBuffer && buffer.byteLength === bytes.byteLength
    ? new Uint8Array(buffer)
    : new Uint8Array(bytes);
}
