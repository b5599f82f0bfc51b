/**
 * Takes every export, over HTTP and gRPC alike: admission, body, JSON, storing, counting. The two protocols differ only
 * in how they read a request and write an answer.
 */
import { badRequest } from '../../common/errors.ts';
import { type ClientLimits, limits as fixedLimits } from '../../common/limits.ts';
import { type DecodedExport, JsonError } from '../../otlp/json/json-decode.ts';
import { formatNoSpansMessage } from '../../otlp/no-spans-message.ts';
import type { OtlpEncoding } from '../../otlp/responses.ts';
import type { WalkedExport } from '../../otlp/walk.ts';
import type { WriteResult } from '../../service/ingest.ts';
import type { ExportOrigin } from '../../store/blocks/export-list.ts';
import type { TraceService } from '../../service/trace-store.ts';
import type { Mode } from '../../raft/types.ts';
import { Admission, type Reservation } from '../http/admission.ts';
import type { ClientWarnings } from '../http/client-warnings.ts';
import type { Principal } from '../auth/authorizer.ts';
import type { JsonWork } from '../json/json-work.ts';
import type { ExportProtocol, Meters } from '../metrics/meters.ts';
import { type Body, noRoom, readBody, type ReadBody, tooLarge, unannouncedBytes } from './request-body.ts';
import { RequestBuffers } from './request-buffers.ts';

export interface IntakeOptions {
  /** A gateway has no store. There `write` resolves with the acknowledgement of a node, which has counted the spans. */
  readonly store: Pick<TraceService, 'refusal'> & {
    readonly write: (request: Uint8Array, principal: ExportingClient) => Promise<WriteResult | Acknowledgement>;
  };
  readonly json: Pick<JsonWork, 'decode'>;
  readonly limits: ClientLimits;
  readonly meters: Meters;
  readonly warnings: Pick<ClientWarnings, 'warn'>;
}

export interface IncomingExport {
  readonly protocol: ExportProtocol;
  readonly encoding: OtlpEncoding;
  readonly body: Body;
  readonly client: Client;
  readonly principal: ExportingClient;
  /** Turns a body in another form into an OTLP request. Spans for which OTLP has no place are rejected here. */
  readonly translate?: (body: Uint8Array) => Promise<Translated>;
}

export type Translated = Pick<DecodedExport, 'request'> & Pick<WalkedExport, 'rejected'>;

export interface ExportingClient extends Pick<Principal, 'quota' | 'authorization'> {
  /** Absent: the export came from the client itself. */
  readonly origin?: ExportOrigin;
}

/** The sender of an export, for the log. */
export interface Client {
  readonly address: string | undefined;
  readonly userAgent: string | undefined;
}

/** The content of an acknowledgement: 0 and '' when every span was stored and the client gets no warning. */
export interface Acknowledgement {
  /** What it means: `ap` if the spans are on the disk of this node alone so far. */
  readonly mode: Mode;
  readonly rejectedSpans: number;
  readonly message: string;
}

/** Protobuf has no field names that could be wrong. */
const noNames = { hint: null, ignored: null };
const nothingRejected: WalkedExport['rejected'] = { count: 0, firstMessage: null, countsByReason: new Map() };
/** Spans as objects take up to this much more memory than as JSON. */
const translatedRatio = 8;
/** Characters of a User-Agent in the log. */
const userAgentLengthMax = 200;

const joined = (...parts: readonly (string | null)[]): string =>
  parts.filter((part) => part !== null && part !== '').join('; ');

export class Intake {
  readonly #options: IntakeOptions;
  readonly #admission: Admission;
  readonly #buffers = new RequestBuffers();

  constructor(options: IntakeOptions) {
    this.#options = options;
    this.#admission = new Admission(options.limits.admissionBytesMax);
  }

  /** Bytes of all requests being read, inflated and built. */
  get admittedBytes(): number {
    return this.#admission.bytes;
  }

  /**
   * Resolves once all valid spans are stored as the mode says. Rejects with a `QuorateError`; when there is no room for the body, it
   * rejects before the body is read.
   */
  async take({ protocol, encoding, body, client, principal, translate }: IncomingExport): Promise<Acknowledgement> {
    const { store, limits, meters } = this.#options;
    // A request that is too large gets that answer even when there is no room, because a retry would never help.
    if ((body.announcedBytes ?? 0) > limits.requestBytesMax) throw tooLarge(limits.requestBytesMax);
    const { refusal } = store;
    if (refusal !== null) throw refusal;
    const announcedBytes = body.announcedBytes ?? unannouncedBytes;
    const reservation = this.#admission.admit(announcedBytes, principal.quota);
    if (reservation === null) throw noRoom();
    try {
      const { quota } = principal;
      quota?.consume(announcedBytes);
      const { bytes, receivedBytes } = await this.#read(body, reservation).catch((error: unknown) => {
        // A client pays for what was inflated before it was refused. Otherwise it could keep the node busy with bombs.
        quota?.reconcile({ announcedBytes, inflatedBytes: reservation.bytes });
        throw error;
      });
      quota?.reconcile({ announcedBytes, inflatedBytes: bytes.length });
      meters.received(protocol, { received: receivedBytes, inflated: bytes.length });
      const decoded =
        translate !== undefined
          ? await this.#translated(bytes, reservation, translate)
          : encoding === 'json'
            ? await this.#fromJson(bytes, reservation)
            : { request: bytes, ...noNames };
      const {
        request,
        hint,
        ignored,
        rejected: before = nothingRejected,
      }: DecodedExport & Partial<Translated> = decoded;
      const result = await store.write(request, principal);
      meters.spans(0, before.countsByReason);
      // A gateway may still be sending the export to a slower node, so its buffer must not be reused.
      if ('rejectedSpans' in result) {
        // The node did not see the names in the JSON of the client.
        const isLost = request.length === 0 && (hint !== null || ignored !== null);
        if (before.count > 0) this.#warnOfRejected(client, before.count, before.firstMessage);
        return {
          ...result,
          rejectedSpans: result.rejectedSpans + before.count,
          message: isLost ? formatNoSpansMessage(decoded) : joined(before.firstMessage, result.message, hint),
        };
      }
      // All spans are copied into blocks, so the buffer can be reused. After an error it may still be in use.
      this.#buffers.release(bytes);
      const { accepted, countsByReason, mode, warning = null } = result;
      const rejected = result.rejected + before.count;
      const firstReason = before.firstMessage ?? result.firstMessage;
      meters.spans(accepted, countsByReason);
      if (accepted + rejected === 0 && (request.length > 0 || hint !== null || ignored !== null)) {
        const message = formatNoSpansMessage(decoded);
        meters.withoutSpans(protocol);
        this.#warn(
          client,
          'an export of a client held no spans, so nothing was stored: correct the client, "why" names the likely mistake',
          { why: message },
        );
        return { mode, rejectedSpans: 0, message };
      }
      // A hint without a rejection is a warning: the node ignored a part of the request that the client probably meant.
      const message = joined(firstReason, hint, warning);
      if (warning !== null) this.#warn(client, 'a client sends timestamps in the wrong unit', { why: warning });
      // Many exporters do not show this message, so the node logs it. Nobody has to correct a client whose traces were deleted.
      if (rejected > (countsByReason.get('deleted') ?? 0)) this.#warnOfRejected(client, rejected, message);
      return { mode, rejectedSpans: rejected, message };
    } finally {
      reservation.release();
    }
  }

  #warnOfRejected(client: Client, spans: number, why: string | null): void {
    this.#warn(
      client,
      'spans of a client were rejected and not stored: correct the client, "why" names the first mistake',
      { spans, why },
    );
  }

  #warn({ address = '', userAgent = '' }: Client, message: string, fields: object): void {
    this.#options.warnings.warn(address, message, { userAgent: userAgent.slice(0, userAgentLengthMax), ...fields });
  }

  #read(body: Body, reservation: Reservation): Promise<ReadBody> {
    const { coding, announcedBytes, fill } = body;
    if (coding !== null || announcedBytes === null || fill === undefined)
      return readBody(body, this.#options.limits, reservation.grow);
    const bytes = this.#buffers.take(announcedBytes, reservation.grow);
    return fill(bytes).then(() => ({ bytes, receivedBytes: announcedBytes }));
  }

  async #translated(
    bytes: Uint8Array,
    reservation: Reservation,
    translate: (body: Uint8Array) => Promise<Translated>,
  ): Promise<DecodedExport & Translated> {
    if (bytes.length > fixedLimits.translatedBytesMax) throw tooLarge(fixedLimits.translatedBytesMax);
    if (!reservation.grow(bytes.length * translatedRatio)) throw noRoom();
    return { ...(await translate(bytes)), ...noNames };
  }

  async #fromJson(text: Uint8Array, reservation: Reservation): Promise<DecodedExport> {
    // Protobuf is at most as long as its JSON, and mostly half as long.
    if (!reservation.grow(Math.ceil(text.length * 1.5))) throw noRoom();
    try {
      return await this.#options.json.decode(text, this.#options.limits);
    } catch (error) {
      if (error instanceof JsonError) throw badRequest(error.message, { field: error.field });
      throw error;
    }
  }
}
