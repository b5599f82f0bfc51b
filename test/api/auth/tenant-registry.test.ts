/**
 * A server tracks a bounded number of tenants, and takes their rate limits from the `--auth` file. An unlisted tenant
 * is one that the file allows only through `*`.
 */
import { expect, test } from 'vitest';
import { TenantRegistry } from '../../../src/api/auth/tenant-registry.ts';
import { consumeFromBuckets, TokenBucket } from '../../../src/api/auth/token-bucket.ts';
import { ServerMetrics } from '../../../src/api/metrics/server-metrics.ts';
import { limits } from '../../../src/common/limits.ts';
import { createRateLimit } from '../../../src/config/auth-file.ts';
import { ManualClock } from '../../support/manual-clock.ts';

const tooManyTenants = 'limit of 1000 tenants';

function setUp(...initialTenants: string[]) {
  const [clock, metrics] = [new ManualClock(), new ServerMetrics()];
  const registry = new TenantRegistry({ clock, metrics });
  const load = (tenants: string[], rates: Record<string, number> = {}): void =>
    registry.load({
      tenants: new Set(tenants),
      tenantLimits: new Map(Object.entries(rates).map(([tenant, rate]) => [tenant, createRateLimit(rate, rate)])),
    });
  const readQueryCounts = async (): Promise<Map<string, number>> => {
    const lines = (await metrics.registry.metrics()).matchAll(/^quorate_tenant_queries_total\{tenant="(.*)"\} (\d+)/gm);
    return new Map(lines.map(([, tenant = '', count]) => [tenant, Number(count)]));
  };
  const admitTenants = (count: number): void => {
    for (let index = 0; index < count; index += 1) registry.admitExport(`tenant-${index}`);
  };
  load(initialTenants);
  return { clock, registry, load, readQueryCounts, admitTenants };
}

test('rejects new tenants at the limit, until an unlisted one has been idle for long enough', () => {
  const { clock, registry, admitTenants } = setUp('*', 'listed');
  admitTenants(limits.tenantsMax - 1);
  expect(() => registry.admitExport('extra')).toThrow(tooManyTenants);
  clock.advance(limits.tenantIdleMs);
  // All unlisted tenants but one become active again.
  admitTenants(limits.tenantsMax - 2);
  expect(registry.admitExport('extra')).not.toBeNull();
  expect(() => registry.admitExport('another')).toThrow(tooManyTenants);
  for (const tenant of ['listed', 'default', 'tenant-0'])
    expect(registry.admitExport(tenant)).toMatchObject({ tenant });
});

test('a tenant that is added to the file displaces the least recently active unlisted one', () => {
  const { clock, registry, load, admitTenants } = setUp('*');
  admitTenants(limits.tenantsMax);
  clock.advance(1);
  registry.admitExport('tenant-0');
  load(['*', 'listed']);
  for (const tenant of ['listed', 'tenant-0']) expect(registry.admitExport(tenant)).toMatchObject({ tenant });
  expect(() => registry.admitExport('tenant-1')).toThrow(tooManyTenants);
});

test("queries for unknown tenants create no metric series, and a removed tenant's series disappears", async () => {
  const { registry, load, readQueryCounts } = setUp('*', 'a', 'b');
  registry.countQuery(new Set(['a', 'unknown', '__proto__']));
  expect(Object.fromEntries(await readQueryCounts())).toEqual({ default: 0, a: 1, b: 0, '(other)': 2 });
  load(['a']);
  expect(Object.fromEntries(await readQueryCounts())).toEqual({ default: 0, a: 1 });
  load([]);
  expect([(await readQueryCounts()).size, registry.admitExport()]).toEqual([0, null]);
});

test('each tenant has its own bucket with its own or the default limit, and a reload does not refill it', () => {
  const { registry, load } = setUp();
  const send = (tenant: string, bytes: number) => () => registry.admitExport(tenant)?.quota.consume(bytes);
  load(['*', 'large'], { '*': 100, large: 500 });
  for (const [tenant, bytes] of Object.entries({ a: 100, b: 100, default: 100, large: 500 })) {
    expect(send(tenant, bytes)).not.toThrow();
    expect(send(tenant, 1)).toThrow(`tenant "${tenant}" exceeded its rate limit of ${bytes}`);
  }
  load(['*', 'large'], { large: 600 });
  expect(send('a', 1_000)).not.toThrow();
  expect(send('large', 1)).toThrow('rate limit of 600');
});

test("an export that the tenant's limit rejects is not charged to the client", () => {
  const clock = new ManualClock();
  const [client, tenant] = [new TokenBucket('client', clock), new TokenBucket('tenant', clock)];
  for (const bucket of [client, tenant]) bucket.limit = createRateLimit(100, 100);
  tenant.consume(100);
  expect(() => consumeFromBuckets([client, tenant], 100)).toThrow('tenant exceeded');
  expect(() => client.consume(100)).not.toThrow();
});
