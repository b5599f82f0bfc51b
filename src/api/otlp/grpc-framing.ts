/**
 * gRPC framing over HTTP/2 (PROTOCOL-HTTP2.md in the gRPC project): length-prefixed messages, with the status in the
 * trailers.
 *
 * The framing is implemented directly on node:http2, because @grpc/grpc-js delivers only complete messages: a thousand
 * calls of 64 MiB would be in memory before the node could reject them (rule C6 in docs/protocol.md). With 64 calls of
 * 24 MiB that stall before their last byte, this implementation uses 203 MiB of memory, and grpc-js uses 1,652 MiB.
 * Both use the same CPU time.
 */
import { Buffer } from 'node:buffer';
import type { ServerHttp2Stream } from 'node:http2';
import { badRequest } from '../../common/errors.ts';
import { pluralize } from '../../common/format.ts';
import { type JsonObject, readObject } from '../../otlp/read-object.ts';
import { type RpcStatus, encodeRpcStatus } from '../../otlp/responses.ts';
import type { MessageSchema } from '../../otlp/schema.ts';
import { WireError, WireReader } from '../../otlp/wire.ts';

/** gRPC status names, indexed by status code. */
export const grpcStatusNames =
  'OK CANCELLED UNKNOWN INVALID_ARGUMENT DEADLINE_EXCEEDED NOT_FOUND ALREADY_EXISTS PERMISSION_DENIED RESOURCE_EXHAUSTED FAILED_PRECONDITION ABORTED OUT_OF_RANGE UNIMPLEMENTED INTERNAL UNAVAILABLE DATA_LOSS UNAUTHENTICATED'.split(
    ' ',
  );

/** Each message is prefixed with one flag byte and a four-byte length. */
const prefixSizeBytes = 5;
const compressedFlag = 1;
const noBytes: Buffer = Buffer.alloc(0);

export interface GrpcMessage {
  readonly isCompressed: boolean;
  /** Bytes on the wire, before decompression. */
  readonly length: number;
  /** The payload. Throws `bad-request` if it is truncated, or if another message follows. */
  readonly source: AsyncIterable<Uint8Array>;
}

/** Reads the message prefix, and consumes no chunk beyond the one in which it ends. */
export async function readMessagePrefix(chunks: AsyncIterator<Uint8Array>): Promise<GrpcMessage> {
  let bufferedBytes = noBytes;
  while (bufferedBytes.length < prefixSizeBytes) {
    const step = await chunks.next();
    if (step.done === true) throw badRequest('the call ended without a message: send one message per call');
    const chunk = step.value;
    bufferedBytes = bufferedBytes === noBytes && Buffer.isBuffer(chunk) ? chunk : Buffer.concat([bufferedBytes, chunk]);
  }
  const flag = bufferedBytes.readUInt8(0);
  if (flag > compressedFlag) throw badRequest(`invalid gRPC message: unknown compression flag ${flag}`);
  const length = bufferedBytes.readUInt32BE(1);
  return {
    isCompressed: flag === compressedFlag,
    length,
    source: readMessageBytes(bufferedBytes.subarray(prefixSizeBytes), chunks, length),
  };
}

async function* readMessageBytes(
  firstChunk: Uint8Array,
  chunks: AsyncIterator<Uint8Array>,
  length: number,
): AsyncGenerator<Uint8Array, void, void> {
  let remainingBytes = length;
  for (let chunk: Uint8Array | null = firstChunk; chunk !== null;) {
    if (chunk.length > remainingBytes)
      throw badRequest('the call has more than one message: send one message per call');
    remainingBytes -= chunk.length;
    if (chunk.length > 0) yield chunk;
    const step = await chunks.next();
    chunk = step.done === true ? null : step.value;
  }
  if (remainingBytes > 0)
    throw badRequest(
      `the request was truncated (${pluralize(remainingBytes, 'byte')} missing), so nothing was stored: retry, and check the network and any proxies if this persists`,
    );
}

/** Decodes the message of a call. Throws `bad-request`. */
export function decodeRequest(schema: MessageSchema, request: Uint8Array): JsonObject {
  try {
    return readObject(schema, new WireReader(request));
  } catch (error) {
    if (error instanceof WireError) throw badRequest(`invalid ${schema.name} message: ${error.message}`);
    throw error;
  }
}

const msPerUnit: Readonly<Record<string, number>> = { H: 3_600_000, M: 60_000, S: 1_000, m: 1, u: 1e-3, n: 1e-6 };

/** Parses a grpc-timeout header such as `500m`. Returns null if it is absent. Throws `bad-request`. */
export function parseGrpcTimeoutMs(header: string | string[] | undefined): number | null {
  if (header === undefined) return null;
  const [, digits = '', unit = ''] = /^(\d{1,8})([HMSmun])$/.exec(String(header)) ?? [];
  const unitMs = msPerUnit[unit];
  if (unitMs === undefined)
    throw badRequest(`grpc-timeout must be a duration such as 10S, got ${JSON.stringify(header)}`, {
      field: 'grpc-timeout',
    });
  return Math.ceil(Number(digits) * unitMs);
}

const responseHeaders = { ':status': 200, 'content-type': 'application/grpc+proto' } as const;

/** Returns true if the client is still connected and no response has been started. */
export const canRespond = (stream: ServerHttp2Stream): boolean =>
  !stream.destroyed && !stream.closed && !stream.headersSent;

type Metadata = Readonly<Record<string, string>>;

/** Starts a response with any number of messages. The caller completes it by ending the stream. */
export function startResponse(stream: ServerHttp2Stream, metadata: Metadata = {}): void {
  if (!canRespond(stream)) return;
  stream.respond({ ...responseHeaders, ...metadata }, { waitForTrailers: true });
  stream.on('wantTrailers', () => stream.sendTrailers({ 'grpc-status': '0' }));
}

/** Adds the length prefix to a message. */
export function encodeGrpcFrame(message: Uint8Array): Buffer {
  const frame = Buffer.allocUnsafe(prefixSizeBytes + message.length);
  frame[0] = 0;
  frame.writeUInt32BE(message.length, 1);
  frame.set(message, prefixSizeBytes);
  return frame;
}

/** Sends a unary response with status OK. Returns false if one was already sent or the client has disconnected. */
export function sendUnaryResponse(stream: ServerHttp2Stream, message: Uint8Array, metadata: Metadata = {}): boolean {
  if (!canRespond(stream)) return false;
  startResponse(stream, metadata);
  stream.end(encodeGrpcFrame(message));
  return true;
}

/** Ends a call with a trailers-only error response. */
export function failCall(stream: ServerHttp2Stream, status: RpcStatus, headers: Metadata = {}): void {
  if (!canRespond(stream)) return;
  const details = Buffer.from(encodeRpcStatus('protobuf', status)).toString('base64').replace(/=+$/, '');
  stream.respond(
    {
      ...responseHeaders,
      ...headers,
      'grpc-status': String(status.code),
      'grpc-message': percentEncode(status.message),
      'grpc-status-details-bin': details,
    },
    { endStream: true },
  );
}

/**
 * Tells the client to stop sending. A reset discards the headers that Node.js has not yet written, and with them the
 * status, so it waits until the end of this event loop iteration. A timer could fire before that write.
 */
export function closeAfterResponse(stream: ServerHttp2Stream): void {
  // oxlint-disable-next-line no-restricted-globals -- HTTP/2 streams do not exist in the simulator.
  setImmediate(() => stream.close());
}

/** Keeps printable ASCII except `%`, and encodes the UTF-8 bytes of everything else as %XX. */
function percentEncode(message: string): string {
  return message.replaceAll(/[^ -$&-~]+/gu, (part) =>
    Buffer.from(part).toString('hex').toUpperCase().replaceAll(/../g, '%$&'),
  );
}
