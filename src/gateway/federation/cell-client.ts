/**
 * Calls the API of one cell. Every federated read and administrative request goes through this client, which cannot be
 * constructed without the credentials and tenants that the cell must check.
 */
import type { Readable } from 'node:stream';
import { json, text } from 'node:stream/consumers';
import { type ErrorCode, errorCodes, isErrorCode, QuorateError } from '../../common/errors.ts';
import type { CellState } from '../../config/cells-file.ts';
import type { CellRequest } from '../cell.ts';
import type { UpstreamHeaders } from '../credentials.ts';
import type { MemberResponse } from '../member.ts';

/** A cell, or one of its members. */
export interface CellTarget {
  readonly name: string;
  readonly state?: CellState;
  /** Absent for a member. See `Cell.mayHaveArchivedSince`. */
  readonly mayHaveArchivedSince?: (fromMs: number) => boolean;
  /** Absent for a member. See `Cell.runsPreviousRelease`. */
  readonly runsPreviousRelease?: () => Promise<boolean>;
  readonly request: (request: CellRequest & { readonly headers: UpstreamHeaders }) => Promise<MemberResponse>;
}

interface ApiRequest extends Pick<CellRequest, 'path' | 'shouldPreferLeader' | 'signal'> {
  /** Defaults to GET. */
  readonly method?: 'POST' | 'DELETE';
  /** A `Uint8Array` is sent unchanged. Any other value is sent as JSON. */
  readonly body?: object;
  /** Whether the request changes nothing, so that another member may retry it. Defaults to true for GET only. */
  readonly isReadOnly?: boolean;
  readonly accept?: string;
  readonly headers?: UpstreamHeaders;
}

/** Error bodies that are not JSON are truncated to this length. */
const maxErrorLength = 500;

export class CellClient {
  readonly name: string;
  readonly isWritable: boolean;
  readonly #target: CellTarget;
  readonly #credentials: UpstreamHeaders;

  constructor(target: CellTarget, credentials: UpstreamHeaders) {
    this.name = target.name;
    this.isWritable = target.state === 'write';
    this.#target = target;
    this.#credentials = credentials;
  }

  /** Resolves with the response, whatever its status. */
  send(request: ApiRequest): Promise<MemberResponse> {
    const { method, body, isReadOnly = method === undefined, accept = 'application/json', headers, ...rest } = request;
    const isBinary = body instanceof Uint8Array;
    const contentType = isBinary ? 'application/octet-stream' : 'application/json';
    return this.#target.request({
      ...rest,
      kind: isReadOnly ? 'read' : 'mutation',
      method: method ?? 'GET',
      headers: { ...headers, ...this.#credentials, accept, ...(body !== undefined && { 'content-type': contentType }) },
      body: body === undefined ? null : isBinary ? body : Buffer.from(JSON.stringify(body)),
    });
  }

  /** Sends an administrative request. Resolves with the body of a 200 response, or rejects with the cell's error. */
  async requestStream(request: ApiRequest): Promise<Readable> {
    // A follower may lag, and lacks the progress of the other members.
    const response = await this.send({ ...request, shouldPreferLeader: request.method === undefined });
    if (response.status === 200) return response.body;
    throw await this.readError(response);
  }

  async requestJson<Body>(request: ApiRequest): Promise<Body> {
    return (await json(await this.requestStream(request))) as Body;
  }

  async readError({ status, body }: MemberResponse): Promise<QuorateError> {
    return parseCellError(this.name, status, await text(body));
  }
}

/** Parses a cell's error response, which is JSON or, in some compatibility APIs, plain text. */
function parseCellError(cell: string, status: number, body: string): QuorateError {
  const { code, message = body.slice(0, maxErrorLength), ...details } = parseErrorFields(body);
  const errorCode = typeof code === 'string' && isErrorCode(code) ? code : toErrorCode(status);
  const hasMessage = typeof message === 'string' && message !== '';
  return new QuorateError(errorCode, hasMessage ? message : `${cell} returned an error without a message`, { details });
}

/** A 404 without an error code comes from a proxy, and does not mean that the cell lacks the data. */
const toErrorCode = (status: number): ErrorCode =>
  Object.keys(errorCodes)
    .filter(isErrorCode)
    .find((code) => errorCodes[code].http === status && status < 500 && status !== 404) ?? 'unavailable';

function parseErrorFields(body: string): Readonly<Record<string, unknown>> {
  try {
    const { error } = JSON.parse(body) as { readonly error?: Readonly<Record<string, unknown>> };
    return error ?? {};
  } catch {
    return {};
  }
}
