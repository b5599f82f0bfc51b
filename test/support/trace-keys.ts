/** Identifies a trace in a test model. Tenants can share a trace ID, so the key is the ID together with the tenant. */
import { defaultTenant } from '../../src/common/tenants.ts';

export interface TenantTrace {
  readonly tenant: string;
  /** In hex. */
  readonly traceId: string;
}

/** In the default tenant, the key is the bare ID. */
export const toTraceKey = ({ tenant, traceId }: TenantTrace): string =>
  tenant === defaultTenant ? traceId : `${traceId}@${tenant}`;

export function parseTraceKey(key: string): TenantTrace {
  const [traceId = '', tenant = defaultTenant] = key.split('@');
  return { tenant, traceId };
}
