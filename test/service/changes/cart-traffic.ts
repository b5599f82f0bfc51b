/**
 * Deterministic traffic of a cart service with one injected fault. Each request passes a gateway and queries a
 * database.
 */
import { minuteMs } from '../../../src/common/units.ts';
import { noParent, type WatchedResource, type WatchedSpan } from '../../../src/service/changes/watched-span.ts';

export const trafficMinutes = 40;
export const faultMinute = 25;
const requestsPerMinute = 24;

/** The properties of a request on which a fault can depend. */
export interface CartRequest {
  readonly minute: number;
  readonly version: string;
  readonly pod: string;
  readonly tenant: string;
}

export interface CartFault {
  readonly requestFails?: boolean;
  readonly queryFails?: boolean;
  readonly requestDelayMs?: number;
  readonly queryDelayMs?: number;
  /** The number of database queries per request. Defaults to 2. */
  readonly queries?: number;
}

const createResource = (service: string, attributes: Record<string, string> = {}): WatchedResource => ({
  service,
  attributes: new Map(Object.entries(attributes)),
});
const gateway = createResource('gateway');
const pods = [0, 1, 2, 3].map((pod) =>
  createResource('cart', { 'service.version': pod < 2 ? '1.0' : '1.1', 'k8s.pod.name': `cart-${pod}` }),
);
const tenants = ['birch', 'elm', 'kestrel'];

/** `getFault` is applied to the requests from `faultMinute` on. */
export function generateCartTraffic(
  startMs: number,
  getFault: (request: CartRequest) => CartFault | false,
  { hasGateway = true } = {},
): WatchedSpan[][] {
  return Array.from({ length: trafficMinutes * requestsPerMinute }, (_, index) => {
    const minute = index / requestsPerMinute;
    const resource = pods[index % pods.length] as WatchedResource;
    const tenant = tenants[index % tenants.length] as string;
    const [version = '', pod = ''] = resource.attributes.values();
    const fault = (minute >= faultMinute && getFault({ minute, version, pod, tenant })) || {};
    const { requestFails = false, queryFails = false, requestDelayMs = 0, queryDelayMs = 0, queries = 2 } = fault;
    const queryMs = 10 + queryDelayMs;
    const request = {
      ...{
        resource,
        name: 'GET /cart',
        kind: 2,
        peer: null,
        startMs: startMs + (index * minuteMs) / requestsPerMinute,
      },
      ...{ durationMs: 30 + requestDelayMs + 2 * queryDelayMs, hasFailed: requestFails || queryFails },
      ...{ attributes: new Map([['tenant.id', tenant]]), parent: noParent },
    };
    const query = {
      ...{ ...request, name: 'SELECT items', kind: 3, peer: { key: 'server.address', value: 'db' } },
      ...{ durationMs: queryMs, hasFailed: queryFails, attributes: new Map(), parent: hasGateway ? 2 : 0 },
    };
    const call = { ...request, resource: gateway, name: 'GET', kind: 3, parent: 0, attributes: new Map() };
    const callers = hasGateway ? [{ ...request, resource: gateway }, call, { ...request, parent: 1 }] : [request];
    return [...callers, ...Array.from({ length: queries }, () => query)];
  });
}
