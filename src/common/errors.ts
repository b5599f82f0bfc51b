/**
 * All errors that a client can get. The table gives the HTTP and gRPC status of each code, and says whether a retry is
 * safe and makes sense. Exports get the statuses of `statusesForExport`.
 */
export const errorCodes = {
  /** No leader, no majority, or no answer before the deadline. The spans may be stored, but are not acknowledged. */
  unavailable: { http: 503, grpc: 14, retryable: true },
  /** This node cannot serve yet: it waits to be admitted, replays its log or rebuilds its index. */
  'not-ready': { http: 503, grpc: 14, retryable: true },
  /** Data on the disk of this node is damaged, and could not be fetched from another node. */
  damaged: { http: 503, grpc: 14, retryable: true },
  /** The disk of this node is nearly full. Nothing of the request is stored, now or later. */
  'no-space': { http: 503, grpc: 14, retryable: true },
  /** The request does not fit the current state of the cluster. */
  conflict: { http: 409, grpc: 9, retryable: false },
  /** This node, or the allowance of the client, has no room now. */
  overloaded: { http: 429, grpc: 8, retryable: true },
  'bad-request': { http: 400, grpc: 3, retryable: false },
  'too-large': { http: 413, grpc: 8, retryable: false },
  'unsupported-media-type': { http: 415, grpc: 3, retryable: false },
  /** gRPC alone: a message in an encoding that this node does not know. */
  'unsupported-encoding': { http: 415, grpc: 12, retryable: false },
  'method-not-allowed': { http: 405, grpc: 12, retryable: false },
  /** A web page tried what only pages of a known origin may do. */
  'foreign-page': { http: 403, grpc: 7, retryable: false },
  /** No token, or one that the node does not know. */
  unauthenticated: { http: 401, grpc: 16, retryable: false },
  /** The token does not have the role that this needs. */
  forbidden: { http: 403, grpc: 7, retryable: false },
  /** No such trace. */
  'not-found': { http: 404, grpc: 5, retryable: false },
  /** Log entries that retention has deleted. */
  expired: { http: 410, grpc: 11, retryable: false },
  /** Nothing is served at this path. */
  'no-such-path': { http: 404, grpc: 5, retryable: false },
  internal: { http: 500, grpc: 13, retryable: false },
} as const;

export type ErrorCode = keyof typeof errorCodes;

/**
 * The statuses by which an export is refused. Many exporters drop their spans after 429 or RESOURCE_EXHAUSTED, and send them
 * again after 503 or UNAVAILABLE.
 */
export const statusesForExport = (code: ErrorCode): { readonly http: number; readonly grpc: number } =>
  errorCodes[code === 'overloaded' ? 'unavailable' : code];

export const isErrorCode = (text: string): text is ErrorCode => Object.hasOwn(errorCodes, text);

interface ErrorFacts {
  readonly limit?: string | null;
  readonly field?: string | null;
  readonly details?: Readonly<Record<string, unknown>>;
  readonly retryAfterSeconds?: number | null;
  readonly client?: string | null;
}

/** An error that the client gets, with its code and one sentence. */
export class QuorateError extends Error {
  override readonly name = 'QuorateError';
  readonly code: ErrorCode;
  /** Name of the exceeded limit in `limits`; null when the error has another reason. */
  readonly limit: string | null;
  /** Path of the wrong field in the request; null when no single field is wrong. */
  readonly field: string | null;
  /** More fields for the body of the answer. */
  readonly details: Readonly<Record<string, unknown>>;
  /** Seconds after which a retry can succeed; null if that is not known. */
  readonly retryAfterSeconds: number | null;
  /** Name of the client that was refused, for the audit; null if it is not known, or not the reason. */
  readonly client: string | null;

  constructor(
    code: ErrorCode,
    message: string,
    { limit = null, field = null, details = {}, retryAfterSeconds = null, client = null }: ErrorFacts = {},
  ) {
    super(message);
    this.code = code;
    this.limit = limit;
    this.field = field;
    this.details = details;
    this.retryAfterSeconds = retryAfterSeconds;
    this.client = client;
  }
}

/** The error for a request that its client has to correct. */
export const badRequest = (message: string, facts: ErrorFacts = {}): QuorateError =>
  new QuorateError('bad-request', message, facts);

/** An error for a state that only a bug in Quorate can cause. The operator can do nothing but report it. */
export function bug(what: string): Error {
  return new Error(`${what}. This is a bug in Quorate: please report it, with the log of this node.`);
}

export function toError(thrown: unknown): Error {
  return thrown instanceof Error ? thrown : new Error(String(thrown));
}
