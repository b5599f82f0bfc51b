/** `grpc.health.v1.Health`: reports the node's readiness to load balancers and Kubernetes. */
import type { ServerHttp2Stream } from 'node:http2';
import { QuorateError } from '../../common/errors.ts';
import { defineMessage, scalarField } from '../../otlp/schema.ts';
import { makeTag, wireTypes } from '../../otlp/wire.ts';
import type { Clock } from '../../platform/clock.ts';
import { getStringField } from '../json/json-fields.ts';
import { decodeRequest, startResponse, encodeGrpcFrame } from './grpc-framing.ts';

const servingStatus = { serving: 1, notServing: 2, serviceUnknown: 3 } as const;
type ServingStatus = (typeof servingStatus)[keyof typeof servingStatus];

/** How often `Watch` checks the node's readiness. */
const pollIntervalMs = 250;
const healthRequest = defineMessage('HealthCheckRequest', [scalarField(1, 'service', 'string')]);

export interface HealthOptions {
  readonly clock: Clock;
  readonly isReady: () => boolean;
  /** The services whose health follows that of the node. The empty name is always included. */
  readonly services: readonly string[];
}

/** Returns the response to `Check`. Throws `not-found` for an unknown service. */
export function checkHealth(request: Uint8Array, options: HealthOptions): Uint8Array {
  const status = getServingStatus(decodeServiceName(request), options);
  if (status === servingStatus.serviceUnknown)
    throw new QuorateError('not-found', 'unknown service: use the empty service name "" to check the whole node');
  return encodeHealthResponse(status);
}

/** A `Watch` call in progress. */
export interface HealthWatch {
  /** Sends NOT_SERVING and ends the call. */
  readonly end: () => void;
}

/** Serves `Watch`: sends the status now and after each change, until the client disconnects. */
export function watchHealth(stream: ServerHttp2Stream, request: Uint8Array, options: HealthOptions): HealthWatch {
  const service = decodeServiceName(request);
  let lastStatus: ServingStatus | null = null;
  let cancelTimer: () => void = () => undefined;
  const pollStatus = (): void => {
    const status = getServingStatus(service, options);
    if (status !== lastStatus && !stream.writableEnded) stream.write(encodeGrpcFrame(encodeHealthResponse(status)));
    lastStatus = status;
    cancelTimer = options.clock.after(pollIntervalMs, pollStatus);
  };
  startResponse(stream);
  stream.once('close', () => cancelTimer());
  pollStatus();
  return {
    end: () => {
      cancelTimer();
      stream.end(encodeGrpcFrame(encodeHealthResponse(servingStatus.notServing)));
    },
  };
}

function getServingStatus(service: string, { isReady, services }: HealthOptions): ServingStatus {
  if (service !== '' && !services.includes(service)) return servingStatus.serviceUnknown;
  return isReady() ? servingStatus.serving : servingStatus.notServing;
}

const decodeServiceName = (request: Uint8Array): string =>
  getStringField(decodeRequest(healthRequest, request), 'service');

/** HealthCheckResponse { status = 1 }. */
function encodeHealthResponse(status: ServingStatus): Uint8Array {
  return Uint8Array.of(makeTag(1, wireTypes.varint), status);
}
