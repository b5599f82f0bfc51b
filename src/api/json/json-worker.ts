/**
 * The worker thread behind json-thread.ts, which encodes and decodes large JSON payloads off the main thread (rule D4
 * in docs/protocol.md). It encodes each chunk only on request, so concurrent streams are interleaved, and a client that
 * stops reading costs no CPU.
 */
import { getPriority, platform, setPriority } from 'node:os';
import { parentPort, workerData } from 'node:worker_threads';
import { createBugError, toError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { type DecodedExport, decodeJsonExport, JsonError } from '../../otlp/json/json-decode.ts';
import { streamTracesJson } from '../../otlp/json/json-encode.ts';
import {
  type JsonChunk,
  type JsonWorkerResponse,
  toTransferable,
  type JsonWorkerRequest,
  type WorkerData,
} from './json-messages.ts';

if (parentPort === null) throw createBugError('json-worker.ts was not started as a worker thread');
const port = parentPort;
const { nice } = workerData as WorkerData;
if (nice > 0 && platform() === 'linux') lowerPriority(nice);
const streams = new Map<number, EncodeStream>();

interface EncodeStream {
  readonly pieces: Iterator<string, void, void>;
  /** The spans being encoded. Their memory is freed when the stream ends or fails. */
  readonly traces: Uint8Array;
}

/** Permanently lowers the priority of this thread. Linux only: on other systems it would affect the whole process. */
function lowerPriority(increment: number): void {
  try {
    setPriority(0, Math.min(19, getPriority(0) + increment));
  } catch {
    // Not permitted on this system, so keep the normal priority.
  }
}

port.on('message', (message: JsonWorkerRequest) => {
  if (message.kind === 'cancel') {
    closeStream(message.streamId);
    return;
  }
  try {
    handleRequest(message);
  } catch (error) {
    const { name, message: errorMessage } = toError(error);
    const field = error instanceof JsonError ? error.field : null;
    post({ kind: 'failed', requestId: message.requestId, name, message: errorMessage, field }, []);
  }
});

function handleRequest(message: Exclude<JsonWorkerRequest, { kind: 'cancel' }>): void {
  const { requestId } = message;
  if (message.kind === 'decode') {
    const decoded = decodeAndFree(message);
    const request = toTransferable(decoded.request);
    post({ kind: 'decoded', requestId, decoded: { ...decoded, request } }, [request.buffer]);
    return;
  }
  if (message.kind === 'encode') {
    const { streamId, traces, options } = message;
    streams.set(streamId, { pieces: streamTracesJson(traces, options), traces });
  }
  const chunk = encodeNextChunk(message.streamId);
  post({ kind: 'chunk', requestId, chunk }, [chunk.bytes.buffer as ArrayBuffer]);
}

/** Frees the input before the result is copied, because holding both would take twice the memory. */
function decodeAndFree(message: Extract<JsonWorkerRequest, { kind: 'decode' }>): DecodedExport {
  try {
    return decodeJsonExport(message.body, message.limits, message.signal);
  } finally {
    freeBuffer(message.body);
  }
}

function encodeNextChunk(streamId: number): JsonChunk {
  const stream = streams.get(streamId);
  if (stream === undefined) throw createBugError(`unknown stream ${streamId} in the JSON worker thread`);
  let chunk = '';
  try {
    while (chunk.length < limits.jsonChunkBytes) {
      const step = stream.pieces.next();
      if (step.done === true) {
        closeStream(streamId);
        return { bytes: encodeUtf8(chunk), isLast: true };
      }
      chunk += step.value;
    }
  } catch (error) {
    closeStream(streamId);
    throw error;
  }
  return { bytes: encodeUtf8(chunk), isLast: false };
}

function closeStream(streamId: number): void {
  const stream = streams.get(streamId);
  streams.delete(streamId);
  if (stream !== undefined) freeBuffer(stream.traces);
}

function encodeUtf8(text: string): Uint8Array {
  return toTransferable(new TextEncoder().encode(text));
}

function post(message: JsonWorkerResponse, buffers: ArrayBuffer[]): void {
  port.postMessage(message, buffers);
}

/**
 * Frees a request's buffer immediately, which is safe because each request owns its buffer. The garbage collector would
 * free large buffers late, since it cannot detect that this thread is idle.
 */
function freeBuffer({ buffer }: Uint8Array): void {
  if (buffer instanceof ArrayBuffer) buffer.transfer(0);
}
