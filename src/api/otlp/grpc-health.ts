/** `grpc.health.v1.Health`: whether this node can serve, for load balancers and Kubernetes. */
import type { ServerHttp2Stream } from 'node:http2';
import { badRequest, QuorateError } from '../../common/errors.ts';
import { makeTag, WireError, WireReader, wireTypes } from '../../otlp/wire.ts';
import type { Clock } from '../../platform/clock.ts';
import { beginAnswer, frameOf } from './grpc-framing.ts';

const servingStatus = { serving: 1, notServing: 2, serviceUnknown: 3 } as const;
type ServingStatus = (typeof servingStatus)[keyof typeof servingStatus];

/** Time between two looks at the state of the node. It is short enough for load balancers. */
const watchEveryMs = 250;
const serviceTag = makeTag(1, wireTypes.bytes);

export interface HealthOptions {
  readonly clock: Clock;
  readonly isReady: () => boolean;
  /** Names of the services that are healthy when the node is. The service '' always is one of them. */
  readonly services: readonly string[];
}

/** The answer to `Check`. Throws `not-found` for an unknown service. */
export function checkHealth(request: Uint8Array, options: HealthOptions): Uint8Array {
  const status = statusOf(serviceIn(request), options);
  if (status === servingStatus.serviceUnknown)
    throw new QuorateError(
      'not-found',
      'this node has no service of that name: ask for the health of the service "", which is the whole node',
    );
  return healthResponse(status);
}

/** A `Watch` call in progress. */
export interface Watch {
  /** Tells the client that the node no longer serves, and ends the call. */
  readonly end: () => void;
}

/** Answers `Watch`: sends the status now and after each change, until the client disconnects. */
export function watchHealth(stream: ServerHttp2Stream, request: Uint8Array, options: HealthOptions): Watch {
  const service = serviceIn(request);
  let sent: ServingStatus | null = null;
  let cancel: () => void = () => undefined;
  const send = (): void => {
    const status = statusOf(service, options);
    if (status !== sent && !stream.writableEnded) stream.write(frameOf(healthResponse(status)));
    sent = status;
    cancel = options.clock.after(watchEveryMs, send);
  };
  beginAnswer(stream);
  stream.once('close', () => cancel());
  send();
  return {
    end: () => {
      cancel();
      stream.end(frameOf(healthResponse(servingStatus.notServing)));
    },
  };
}

function statusOf(service: string, { isReady, services }: HealthOptions): ServingStatus {
  if (service !== '' && !services.includes(service)) return servingStatus.serviceUnknown;
  return isReady() ? servingStatus.serving : servingStatus.notServing;
}

/** HealthCheckRequest { service = 1 }. */
function serviceIn(request: Uint8Array): string {
  const reader = new WireReader(request);
  let service = '';
  try {
    while (reader.offset < reader.end) {
      const tag = reader.readTag();
      if (tag === serviceTag) {
        const end = reader.readLength() + reader.offset;
        service = Buffer.from(request.subarray(reader.offset, end)).toString('utf8');
        reader.offset = end;
      } else reader.skip(tag);
    }
  } catch (error) {
    if (error instanceof WireError)
      throw badRequest(`the health check is not valid protobuf: ${error.message}. Check the client`);
    throw error;
  }
  return service;
}

/** HealthCheckResponse { status = 1 }. */
function healthResponse(status: ServingStatus): Uint8Array {
  return Uint8Array.of(makeTag(1, wireTypes.varint), status);
}
