/**
 * Where a node stores an export, a gateway sends it to a cluster. The intake has read, decompressed and translated the export
 * by then, so every member gets plain protobuf, the form that costs it least.
 */
import { buffer } from 'node:stream/consumers';
import type { Acknowledgement, ExportingClient } from '../api/otlp/intake.ts';
import { failoverHeader } from '../api/auth/authorizer.ts';
import { QuorateError } from '../common/errors.ts';
import { limits } from '../common/limits.ts';
import { getContentType, readExportResponse } from '../otlp/responses.ts';
import type { Clock } from '../platform/clock.ts';
import type { Cells } from './cells.ts';
import { credentialsOf } from './credentials.ts';
import { ExportJoiner } from './export-joiner.ts';
import { refusalIn } from './refusal.ts';
import type { SentExports } from './sent-exports.ts';
import type { TraceRouter } from './trace-router.ts';

/** One cell, or any of them. */
type Destination = Pick<Cells, 'request'>;

export interface ExportSenderOptions {
  readonly clock: Clock;
  /** The token of this gateway; null: it has none. The door of the gateway has let the client in. */
  readonly token: string | null;
  readonly cells: Destination;
  /** Absent: there is one cell, which notices by itself what comes again. */
  readonly sent?: SentExports;
  /** Absent: there is one cell. */
  readonly router?: Pick<TraceRouter, 'isRequired' | 'write'>;
}

export class ExportSender {
  /** The gateway refuses nothing by itself: the next member may take it. */
  readonly admissionError = null;
  readonly #options: ExportSenderOptions;
  /** By destination, then by the Authorization header of the clients, and apart for exports that come again. */
  readonly #joiners = new WeakMap<Destination, Map<string, ExportJoiner>>();

  constructor(options: ExportSenderOptions) {
    this.#options = options;
  }

  /** Resolves with the acknowledgement of a member. */
  async write(request: Uint8Array, { authorization }: ExportingClient): Promise<Acknowledgement> {
    const { cells, clock, router, sent } = this.#options;
    const noted = sent?.note(request);
    const isAgain = noted?.isAgain === true;
    if (router?.isRequired === true) {
      const acknowledgement = await router.write(request, (part, cell, isSecondTry) =>
        this.#joinerFor(cell, authorization, isAgain || isSecondTry).write(part),
      );
      if (acknowledgement !== null) return acknowledgement;
    }
    const sinceMs = clock.monotonicMs();
    try {
      return await this.#joinerFor(cells, authorization, isAgain).write(request);
    } catch (error) {
      // Refused at once, so no cell has it.
      const isRefused = error instanceof QuorateError && error.code === 'overloaded';
      if (isRefused && clock.monotonicMs() - sinceMs < limits.cellPatienceMs) noted?.forget();
      throw error;
    }
  }

  #joinerFor(destination: Destination, authorization: string | undefined, isAgain: boolean): ExportJoiner {
    const key = JSON.stringify([authorization, isAgain]);
    const joiners = this.#joiners.get(destination) ?? new Map<string, ExportJoiner>();
    let joiner = joiners.get(key);
    if (joiner === undefined) {
      // What those before have begun goes on. Their next exports just do not wait for one another.
      if (joiners.size >= limits.joinersMax) joiners.clear();
      joiner = new ExportJoiner({
        clock: this.#options.clock,
        send: (one) => this.#send(destination, one, authorization, isAgain),
      });
      this.#joiners.set(destination, joiners.set(key, joiner));
    }
    return joiner;
  }

  async #send(
    destination: Destination,
    request: Uint8Array,
    authorization: string | undefined,
    isAgain: boolean,
  ): Promise<Acknowledgement> {
    const { clock, token } = this.#options;
    const control = new AbortController();
    // A member answers in this time. The gateway adds what a network may take.
    const cancel = clock.after(limits.writeDeadlineMs + limits.answerMarginMs, () => control.abort(late()));
    // What the client may read does not matter here.
    const credentials = credentialsOf(authorization === undefined ? {} : { authorization }, token);
    try {
      const answer = await destination.request({
        kind: 'export',
        method: 'POST',
        path: '/v1/traces',
        headers: {
          'content-type': getContentType('protobuf'),
          ...credentials,
          ...(isAgain ? { [failoverHeader]: '1' } : {}),
        },
        body: request,
        signal: control.signal,
      });
      const body = await buffer(answer.body).catch(() => {
        control.signal.throwIfAborted();
        // The member may have stored the spans. Only a whole answer is an acknowledgement.
        throw new QuorateError('unavailable', 'the answer of a node broke off: send the request again');
      });
      const isOwnToken = authorization === undefined && token !== null;
      // The client has done nothing wrong, and would drop the spans.
      if (isOwnToken && (answer.status === 401 || answer.status === 403)) throw unknownGateway();
      if (answer.status !== 200) throw refusalIn(answer, body);
      const mode = answer.headers['quorate-mode'];
      if (mode !== 'ap' && mode !== 'cp') throw noNode();
      return { mode, ...readExportResponse(body) };
    } finally {
      cancel();
      // A slower cell may still be reading the same export. One acknowledgement is enough.
      control.abort();
    }
  }
}

const unknownGateway = (): QuorateError =>
  new QuorateError(
    'unavailable',
    'the nodes refuse the token of this gateway: give --token-file with a token that has the roles write and read',
  );
const noNode = (): QuorateError =>
  new QuorateError(
    'unavailable',
    'what answered at the address of a node is no node of Quorate, so nothing is stored: check --members or --cells',
  );
const late = (): QuorateError =>
  new QuorateError('unavailable', 'no member confirmed the spans in time: send them again later');
