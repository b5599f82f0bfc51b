/**
 * gRPC over HTTP/2 for unary calls (PROTOCOL-HTTP2.md of the gRPC project): one length-prefixed message in, one out,
 * and a status in the trailers.
 *
 * This is written by hand, on the HTTP/2 of Node.js. @grpc/grpc-js only hands over complete messages, so a thousand
 * calls of 64 MiB would be in memory before the node could refuse them (rule C6). 64 calls of 24 MiB that stop before
 * their last byte take 203 MiB of memory here, and 1,652 MiB there. Both need the same CPU time.
 */
import { Buffer } from 'node:buffer';
import type { ServerHttp2Stream } from 'node:http2';
import { badRequest } from '../../common/errors.ts';
import { type RpcStatus, encodeRpcStatus } from '../../otlp/responses.ts';

/** One flag byte and four bytes of length stand before each message. */
const prefixBytes = 5;
const compressedFlag = 1;

export interface IncomingMessage {
  readonly isCompressed: boolean;
  /** Bytes on the wire, before decompression. */
  readonly length: number;
  /** The bytes of the message. Throws `bad-request` when they are cut short, or when another message follows. */
  readonly source: AsyncIterable<Uint8Array>;
}

/** Reads the prefix of the message, and no further than the chunk in which the prefix ends. */
export async function readMessageHead(chunks: AsyncIterator<Uint8Array>): Promise<IncomingMessage> {
  let head: Buffer = Buffer.alloc(0);
  while (head.length < prefixBytes) {
    const step = await chunks.next();
    if (step.done === true) throw badRequest('the call ended without a message: send one message per call');
    head = Buffer.concat([head, step.value]);
  }
  const flag = head.readUInt8(0);
  if (flag > compressedFlag)
    throw badRequest(
      `the message is not gRPC: it begins with the unknown flags ${flag}. Check the gRPC library of the client`,
    );
  const length = head.readUInt32BE(1);
  return {
    isCompressed: flag === compressedFlag,
    length,
    source: messageBytes(head.subarray(prefixBytes), chunks, length),
  };
}

async function* messageBytes(
  first: Uint8Array,
  chunks: AsyncIterator<Uint8Array>,
  length: number,
): AsyncGenerator<Uint8Array, void, void> {
  let left = length;
  for (let chunk: Uint8Array | null = first; chunk !== null;) {
    if (chunk.length > left) throw badRequest('the call has more than one message: send one message per call');
    left -= chunk.length;
    if (chunk.length > 0) yield chunk;
    const step = await chunks.next();
    chunk = step.done === true ? null : step.value;
  }
  if (left > 0)
    throw badRequest(
      `the last ${left} bytes of the request did not arrive, and nothing of it was stored: send it again. If this repeats, check the network and any proxy in between`,
    );
}

const msPerUnit: Readonly<Record<string, number>> = { H: 3_600_000, M: 60_000, S: 1_000, m: 1, u: 1e-3, n: 1e-6 };

/** The milliseconds of a grpc-timeout such as `500m`; null without one. Throws `bad-request` when it is invalid. */
export function timeoutMsOf(header: string | string[] | undefined): number | null {
  if (header === undefined) return null;
  const [, digits = '', unit = ''] = /^(\d{1,8})([HMSmun])$/.exec(String(header)) ?? [];
  const ms = msPerUnit[unit];
  if (ms === undefined)
    throw badRequest(`grpc-timeout ${JSON.stringify(header)} is not a duration: send for example 10S`, {
      field: 'grpc-timeout',
    });
  return Math.ceil(Number(digits) * ms);
}

const answerHeaders = { ':status': 200, 'content-type': 'application/grpc+proto' } as const;

/** Whether an answer can still begin: none has begun, and the client is still connected. */
export const isOpen = (stream: ServerHttp2Stream): boolean =>
  !stream.destroyed && !stream.closed && !stream.headersSent;

type Metadata = Readonly<Record<string, string>>;

/** Begins an answer with any number of messages. The caller ends it by ending the stream. */
export function beginAnswer(stream: ServerHttp2Stream, metadata: Metadata = {}): void {
  if (!isOpen(stream)) return;
  stream.respond({ ...answerHeaders, ...metadata }, { waitForTrailers: true });
  stream.once('wantTrailers', () => stream.sendTrailers({ 'grpc-status': '0' }));
}

/** One message of an answer, with its prefix. */
export function frameOf(message: Uint8Array): Buffer {
  const frame = Buffer.alloc(prefixBytes + message.length);
  frame.writeUInt32BE(message.length, 1);
  frame.set(message, prefixBytes);
  return frame;
}

/** Answers a unary call with its message and status OK. False when it was answered before, or the client is gone. */
export function answerCall(stream: ServerHttp2Stream, message: Uint8Array, metadata: Metadata = {}): boolean {
  if (!isOpen(stream)) return false;
  beginAnswer(stream, metadata);
  stream.end(frameOf(message));
  return true;
}

/** Ends a call with an error. Its status, message and details are in the headers. */
export function failCall(stream: ServerHttp2Stream, status: RpcStatus, headers: Metadata = {}): void {
  if (!isOpen(stream)) return;
  const details = Buffer.from(encodeRpcStatus('protobuf', status)).toString('base64').replace(/=+$/, '');
  stream.respond(
    {
      ...answerHeaders,
      ...headers,
      'grpc-status': String(status.code),
      'grpc-message': percentEncoded(status.message),
      'grpc-status-details-bin': details,
    },
    { endStream: true },
  );
}

/** Keeps printable ASCII except `%`, and writes the UTF-8 of everything else as %XX. */
function percentEncoded(text: string): string {
  return text.replaceAll(/[^ -$&-~]+/gu, (part) =>
    Buffer.from(part).toString('hex').toUpperCase().replaceAll(/../g, '%$&'),
  );
}
