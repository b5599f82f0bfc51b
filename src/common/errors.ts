/**
 * Every error that a client can receive. The table gives each code's HTTP and gRPC status, and whether a retry is safe
 * and useful. Exports use `getExportStatuses` instead.
 */
export const errorCodes = {
  /** There is no leader or no quorum, or the deadline expired. The spans are not acknowledged, but may be stored. */
  unavailable: { http: 503, grpc: 14, retryable: true },
  /** This node cannot serve requests yet: it is waiting to be added, replaying its log or rebuilding its index. */
  'not-ready': { http: 503, grpc: 14, retryable: true },
  /** Data on this node's disk is corrupt, and could not be fetched from another node. */
  damaged: { http: 503, grpc: 14, retryable: true },
  /** This node's disk is nearly full. No part of the request has been or will be stored. */
  'no-space': { http: 503, grpc: 14, retryable: true },
  /** The request conflicts with the current state of the cluster. */
  conflict: { http: 409, grpc: 9, retryable: false },
  /** This node is at capacity, or the client has exceeded its rate limit. */
  overloaded: { http: 429, grpc: 8, retryable: true },
  'bad-request': { http: 400, grpc: 3, retryable: false },
  'too-large': { http: 413, grpc: 8, retryable: false },
  'unsupported-media-type': { http: 415, grpc: 3, retryable: false },
  /** gRPC only: the message encoding is not supported. */
  'unsupported-encoding': { http: 415, grpc: 12, retryable: false },
  'method-not-allowed': { http: 405, grpc: 12, retryable: false },
  /** A cross-origin request came from an origin that is not allowed. */
  'foreign-page': { http: 403, grpc: 7, retryable: false },
  /** The token is missing or unknown. */
  unauthenticated: { http: 401, grpc: 16, retryable: false },
  /** The token lacks the required role. */
  forbidden: { http: 403, grpc: 7, retryable: false },
  /** The trace does not exist. */
  'not-found': { http: 404, grpc: 5, retryable: false },
  /** Retention has deleted the requested Raft log entries. */
  expired: { http: 410, grpc: 11, retryable: false },
  /** No route matches the path. */
  'no-such-path': { http: 404, grpc: 5, retryable: false },
  internal: { http: 500, grpc: 13, retryable: false },
} as const;

export type ErrorCode = keyof typeof errorCodes;

/**
 * Returns the HTTP and gRPC statuses with which an export is rejected. `overloaded` is reported as `unavailable`,
 * because many exporters drop their spans after 429 or RESOURCE_EXHAUSTED, but retry after 503 or UNAVAILABLE.
 */
export const getExportStatuses = (code: ErrorCode): { readonly http: number; readonly grpc: number } =>
  errorCodes[code === 'overloaded' ? 'unavailable' : code];

export const isErrorCode = (value: string): value is ErrorCode => Object.hasOwn(errorCodes, value);

type QuorateErrorOptions = Partial<Omit<QuorateError, keyof Error | 'code'>>;

/** An error that is reported to the client, with a stable code and a message. */
export class QuorateError extends Error {
  override readonly name = 'QuorateError';
  readonly code: ErrorCode;
  /** The key of the exceeded limit in `limits`, or null if no limit caused the error. */
  readonly limit: string | null;
  /** The path of the invalid request field, or null if no single field is at fault. */
  readonly field: string | null;
  /** Additional fields for the response body. */
  readonly details: Readonly<Record<string, unknown>>;
  /** Seconds after which a retry may succeed, or null if unknown. */
  readonly retryAfterSeconds: number | null;
  /** The name of the rejected client, for the audit log. Null if it is unknown or irrelevant. */
  readonly client: string | null;
  /** For the audit log: the tenants that the request selected, if the client lacks the required role in one of them. */
  readonly tenants: readonly string[] | null;

  constructor(code: ErrorCode, message: string, options: QuorateErrorOptions = {}) {
    super(message);
    this.code = code;
    this.limit = options.limit ?? null;
    this.field = options.field ?? null;
    this.details = options.details ?? {};
    this.retryAfterSeconds = options.retryAfterSeconds ?? null;
    this.client = options.client ?? null;
    this.tenants = options.tenants ?? null;
  }
}

export const badRequest = (message: string, options: QuorateErrorOptions = {}): QuorateError =>
  new QuorateError('bad-request', message, options);

/** Creates the error for a state that only a bug in Quorate can cause. */
export function createBugError(description: string): Error {
  return new Error(`${description}. This is a bug in Quorate: please report it and include the log from this node.`);
}

export function toError(thrown: unknown): Error {
  return thrown instanceof Error ? thrown : new Error(String(thrown));
}
