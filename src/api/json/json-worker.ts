/**
 * The thread that writes and reads large JSON (rule D4); json-thread.ts sends it the questions. It writes a text chunk
 * by chunk, and each chunk only when it is asked for. So several texts take turns, and a client that stops reading
 * costs no work.
 */
import { getPriority, platform, setPriority } from 'node:os';
import { parentPort, workerData } from 'node:worker_threads';
import { bug } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { type DecodedExport, exportFromJson, JsonError } from '../../otlp/json/json-decode.ts';
import { encodingJson } from '../../otlp/json/json-encode.ts';
import { type Chunk, type FromWorker, owned, type ToWorker, type WorkerData } from './json-messages.ts';

if (parentPort === null) throw bug('json-worker.ts was not started as a worker thread');
const port = parentPort;
const { nice } = workerData as WorkerData;
if (nice > 0 && platform() === 'linux') standBack(nice);
const texts = new Map<number, Text>();

interface Text {
  readonly pieces: Iterator<string, void, void>;
  /** The spans of the text. Their memory is freed when the text ends, also after an error. */
  readonly traces: Uint8Array;
}

/** Lowers the priority of this thread, for good. For Linux only: elsewhere it would change the whole process. */
function standBack(steps: number): void {
  try {
    setPriority(0, Math.min(19, getPriority(0) + steps));
  } catch {
    // This is not allowed here, so the thread keeps its normal priority.
  }
}

port.on('message', (message: ToWorker) => {
  if (message.kind === 'forget') {
    end(message.text);
    return;
  }
  try {
    answer(message);
  } catch (error) {
    const { name, message: sentence } = error instanceof Error ? error : new Error(String(error));
    const field = error instanceof JsonError ? error.field : null;
    post({ kind: 'failed', number: message.number, name, message: sentence, field }, []);
  }
});

function answer(message: Exclude<ToWorker, { kind: 'forget' }>): void {
  const { number } = message;
  if (message.kind === 'decode') {
    const { decoded, buffers } = handOver(decodeOnce(message));
    post({ kind: 'decoded', number, decoded }, buffers);
    return;
  }
  if (message.kind === 'encode') {
    const { text, traces } = message;
    texts.set(text, { pieces: encodingJson(traces), traces });
  }
  const chunk = nextChunk(message.text);
  post({ kind: 'chunk', number, chunk }, [chunk.bytes.buffer as ArrayBuffer]);
}

/** The text is gone before its result is copied. Together they would take twice the memory. */
function decodeOnce({ body, limits: asked }: Extract<ToWorker, { kind: 'decode' }>): DecodedExport {
  try {
    return exportFromJson(body, asked);
  } finally {
    free(body);
  }
}

function nextChunk(number: number): Chunk {
  const text = texts.get(number);
  if (text === undefined) throw bug(`The JSON text ${number} is unknown to the thread that converts JSON`);
  let chunk = '';
  try {
    while (chunk.length < limits.jsonChunkBytes) {
      const step = text.pieces.next();
      if (step.done === true) {
        end(number);
        return { bytes: encoded(chunk), isLast: true };
      }
      chunk += step.value;
    }
  } catch (error) {
    end(number);
    throw error;
  }
  return { bytes: encoded(chunk), isLast: false };
}

function end(number: number): void {
  const text = texts.get(number);
  texts.delete(number);
  if (text !== undefined) free(text.traces);
}

function encoded(text: string): Uint8Array {
  return owned(new TextEncoder().encode(text));
}

/** The result in a buffer that can be transferred. */
function handOver({ request, ...told }: DecodedExport): { decoded: DecodedExport; buffers: ArrayBuffer[] } {
  const bytes = owned(request);
  return { decoded: { request: bytes, ...told }, buffers: [bytes.buffer] };
}

function post(message: FromWorker, buffers: ArrayBuffer[]): void {
  port.postMessage(message, buffers);
}

/**
 * Frees the bytes that came with a question at once. Each question brings a buffer of its own, so nothing else uses it.
 * The garbage collector would free large buffers late, because it does not know that this thread is idle.
 */
function free({ buffer }: Uint8Array): void {
  if (buffer instanceof ArrayBuffer) buffer.transfer(0);
}
