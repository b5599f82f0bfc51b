/** `grpc.health.v1.Health`: reports the node's readiness to load balancers and Kubernetes. */
import type { ServerHttp2Stream } from 'node:http2';
import { badRequest, QuorateError } from '../../common/errors.ts';
import { makeTag, WireError, WireReader, wireTypes } from '../../otlp/wire.ts';
import type { Clock } from '../../platform/clock.ts';
import { startResponse, encodeGrpcFrame } from './grpc-framing.ts';

const servingStatus = { serving: 1, notServing: 2, serviceUnknown: 3 } as const;
type ServingStatus = (typeof servingStatus)[keyof typeof servingStatus];

/** How often `Watch` checks the node's readiness. */
const pollIntervalMs = 250;
const serviceTag = makeTag(1, wireTypes.bytes);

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
  const send = (): void => {
    const status = getServingStatus(service, options);
    if (status !== lastStatus && !stream.writableEnded) stream.write(encodeGrpcFrame(encodeHealthResponse(status)));
    lastStatus = status;
    cancelTimer = options.clock.after(pollIntervalMs, send);
  };
  startResponse(stream);
  stream.once('close', () => cancelTimer());
  send();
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

/** HealthCheckRequest { service = 1 }. */
function decodeServiceName(request: Uint8Array): string {
  const reader = new WireReader(request);
  let service = '';
  try {
    while (reader.offset < reader.end) {
      const tag = reader.readTag();
      if (tag === serviceTag) {
        const endOffset = reader.readLength() + reader.offset;
        service = Buffer.from(request.subarray(reader.offset, endOffset)).toString('utf8');
        reader.offset = endOffset;
      } else reader.skip(tag);
    }
  } catch (error) {
    if (error instanceof WireError)
      throw badRequest(`the health check request is not valid protobuf: ${error.message}`);
    throw error;
  }
  return service;
}

/** HealthCheckResponse { status = 1 }. */
function encodeHealthResponse(status: ServingStatus): Uint8Array {
  return Uint8Array.of(makeTag(1, wireTypes.varint), status);
}
