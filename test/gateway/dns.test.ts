/** A gateway keeps reaching its upstreams by name while DNS fails. */
import type { LookupAddress } from 'node:dns';
import { expect, onTestFinished, test } from 'vitest';
import { DnsCache } from '../../src/platform/real/dns-cache.ts';
import { FakeMember } from './fake-members.ts';
import { TestGateway } from './test-gateway.ts';

test.each<[string, () => Promise<LookupAddress[]>]>([
  ['is silent', () => new Promise(() => undefined)],
  ['fails', () => Promise.reject(new Error('EAI_AGAIN'))],
])('exports and forwarded metrics use the last known address while DNS %s', async (_, fail) => {
  const member = await FakeMember.start('n1');
  // Every request therefore needs a new connection.
  member.onRequest = (_request, response) =>
    void response.writeHead(200, { 'quorate-mode': 'cp', connection: 'close' }).end();
  let resolve = async (): Promise<LookupAddress[]> => [{ address: '127.0.0.1', family: 4 }];
  let queryCount = 0;
  const dnsCache = new DnsCache(() => {
    queryCount += 1;
    return resolve();
  });
  const url = member.url.replace('127.0.0.1', 'db1.invalid');
  const signalForwarding = { metrics: url, logs: null };
  const gateway = await TestGateway.start({ members: [url], signalForwarding }, undefined, dnsCache);
  onTestFinished(async () => {
    await gateway.stop();
    await member.stop();
  });
  resolve = fail;
  queryCount = 0;
  for (const signal of ['traces', 'logs', 'metrics']) {
    const headers = { 'content-type': 'application/x-protobuf' };
    const response = await fetch(`${gateway.url}/v1/${signal}`, {
      method: 'POST',
      headers,
      body: Uint8Array.of(10, 0),
    });
    expect([signal, response.status]).toEqual([signal, 200]);
  }
  expect([member.requestCount, queryCount > 0]).toEqual([3, true]);
});
