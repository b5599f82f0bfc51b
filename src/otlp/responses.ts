/**
 * The responses of an OTLP endpoint, in the encoding of the request: ExportTraceServiceResponse, or google.rpc.Status
 * for every 4xx and 5xx (OTLP specification, "OTLP/HTTP Response").
 */
import type { Signal } from './constants.ts';
import { findFieldValue, readFields } from './encoded-fields.ts';
import { encodeBytesField, putVarint, makeTag, varintSize, WireReader, wireTypes } from './wire.ts';

export type OtlpEncoding = 'protobuf' | 'json';

const contentTypes: Readonly<Record<OtlpEncoding, string>> = {
  protobuf: 'application/x-protobuf',
  json: 'application/json',
};

const fullSuccessBodies: Readonly<Record<OtlpEncoding, Uint8Array>> = {
  protobuf: new Uint8Array(0),
  json: new TextEncoder().encode('{}'),
};

export const getContentType = (encoding: OtlpEncoding): string => contentTypes[encoding];

/**
 * Encodes the body of a 200 response. With no rejected spans and no message, the export is a full success, and
 * partial_success is omitted. A message without rejected spans is a warning. For logs, `rejectedSpans` counts records.
 */
export function encodeExportResponse(
  encoding: OtlpEncoding,
  { rejectedSpans, message }: { readonly rejectedSpans: number; readonly message: string },
  signal: Signal = 'traces',
): Uint8Array {
  const isFullSuccess = rejectedSpans === 0 && message === '';
  if (encoding === 'protobuf')
    return isFullSuccess
      ? fullSuccessBodies.protobuf
      : encodeBytesField(1, encodeCountAndString(rejectedSpans, message));
  if (isFullSuccess) return fullSuccessBodies.json;
  const partialSuccess = {
    ...(rejectedSpans > 0 && { [signal === 'logs' ? 'rejectedLogRecords' : 'rejectedSpans']: String(rejectedSpans) }),
    ...(message !== '' && { errorMessage: message }),
  };
  return encodeJson({ partialSuccess });
}

export interface RpcStatus {
  /** A gRPC status code. */
  readonly code: number;
  readonly message: string;
  /** Whole seconds after which the client should retry, sent as google.rpc.RetryInfo. Null to omit it. */
  readonly retryAfterSeconds?: number | null;
  /** The invalid request field that `message` describes, sent as google.rpc.BadRequest. */
  readonly badField?: string;
}

/** An element of `Status.details`, in both encodings. */
interface StatusDetail {
  readonly type: string;
  readonly json: object;
  readonly bytes: Uint8Array;
}

/** Encodes the body of an error response. gRPC carries the protobuf form in `grpc-status-details-bin`. */
export function encodeRpcStatus(encoding: OtlpEncoding, status: RpcStatus): Uint8Array {
  const { code, message } = status;
  const details = buildDetails(status);
  if (encoding === 'json') {
    const jsonDetails = details.map(({ type, json }) => ({ '@type': type, ...json }));
    return encodeJson({ code, message, ...(details.length > 0 && { details: jsonDetails }) });
  }
  // Each detail is wrapped in Any { type_url = 1, value = 2 }.
  const encodedDetails = details.map(({ type, bytes }) =>
    encodeBytesField(3, Buffer.concat([encodeStringField(1, type), encodeBytesField(2, bytes)])),
  );
  return Buffer.concat([encodeCountAndString(code, message), ...encodedDetails]);
}

function buildDetails({ message, retryAfterSeconds = null, badField }: RpcStatus): StatusDetail[] {
  const details: StatusDetail[] = [];
  if (retryAfterSeconds !== null) {
    details.push({
      type: 'type.googleapis.com/google.rpc.RetryInfo',
      json: { retryDelay: `${retryAfterSeconds}s` },
      // RetryInfo { retry_delay = 1: Duration { seconds = 1 } }
      bytes: encodeBytesField(1, encodeCountAndString(retryAfterSeconds, '')),
    });
  }
  if (badField !== undefined) {
    details.push({
      type: 'type.googleapis.com/google.rpc.BadRequest',
      json: { fieldViolations: [{ field: badField, description: message }] },
      // BadRequest { field_violations = 1: FieldViolation { field = 1, description = 2 } }
      bytes: encodeBytesField(1, Buffer.concat([encodeStringField(1, badField), encodeStringField(2, message)])),
    });
  }
  return details;
}

function encodeStringField(field: number, value: string): Uint8Array {
  return encodeBytesField(field, Buffer.from(value));
}

const countTag = makeTag(1, wireTypes.varint);

/** Encodes a message with a non-negative integer in field 1 and a string in field 2, omitting default values. */
function encodeCountAndString(count: number, text: string): Uint8Array {
  const countField = new Uint8Array(count === 0 ? 0 : varintSize(countTag) + varintSize(count));
  if (count > 0) putVarint(countField, putVarint(countField, 0, countTag), count);
  return text === '' ? countField : Buffer.concat([countField, encodeStringField(2, text)]);
}

function encodeJson(value: object): Uint8Array {
  return Buffer.from(JSON.stringify(value));
}

/** Decodes a protobuf ExportTraceServiceResponse. Throws WireError if it is malformed. */
export function decodeExportResponse(body: Uint8Array): { readonly rejectedSpans: number; readonly message: string } {
  const partialSuccess = findFieldValue(readFields(body), makeTag(1, wireTypes.bytes)) ?? new Uint8Array(0);
  const { count, text } = decodeCountAndString(partialSuccess);
  return { rejectedSpans: count, message: text };
}

/** Decodes the code and message of a protobuf google.rpc.Status. Throws WireError if it is malformed. */
export function decodeRpcStatus(body: Uint8Array): Pick<RpcStatus, 'code' | 'message'> {
  const { count, text } = decodeCountAndString(body);
  return { code: count, message: text };
}

/** The inverse of `encodeCountAndString`. */
function decodeCountAndString(body: Uint8Array): { readonly count: number; readonly text: string } {
  const reader = new WireReader(body);
  let [count, text] = [0, ''];
  while (reader.offset < reader.end) {
    const tag = reader.readTag();
    if (tag === countTag) count = reader.readUint32();
    else if (tag === makeTag(2, wireTypes.bytes)) text = Buffer.from(reader.readBytes()).toString('utf8');
    else reader.skip(tag);
  }
  return { count, text };
}
