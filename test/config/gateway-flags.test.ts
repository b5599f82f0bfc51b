/** Parsing and validation of the `quorate gateway` flags. */
import { expect, test } from 'vitest';
import { readGatewayConfig } from '../../src/config/gateway-flags.ts';

const read = (flags: Readonly<Record<string, string>>) =>
  readGatewayConfig({ flags, environment: {}, readFile: () => '' });

test('member URLs may omit the scheme, and are deduplicated', () => {
  expect(read({ members: '10.0.0.1:4318, http://10.0.0.1:4318/,https://n2:4318' }).members).toEqual([
    'http://10.0.0.1:4318',
    'https://n2:4318',
  ]);
});

test('headers for forwarded signals use the format of OTEL_EXPORTER_OTLP_HEADERS', () => {
  const flags = { members: 'n1:4318', 'logs-headers': 'X-Scope-OrgID=shop, authorization=Basic%20YTpi=' };
  expect(read(flags).signalForwarding.headers).toEqual({
    metrics: {},
    logs: { 'x-scope-orgid': 'shop', authorization: 'Basic YTpi=' },
  });
});

test.each([
  [{ members: 'n1:4318', 'logs-headers': 'X-Scope-OrgID' }, 'is not a valid list of headers'],
  [{ members: 'n1:4318', 'logs-headers': 'a=%0d%0ab: c' }, 'is not a valid list of headers'],
  [{ members: 'n1:4318', 'metrics-headers': 'a=100%' }, 'encode % as %25'],
  [{}, '--members is required'],
  [{ members: 'http://n1:4318', cells: 'cells.json' }, '--members and --cells are mutually exclusive'],
  [{ members: 'http://n1:4318/v1/traces' }, 'is not a valid list of URLs'],
  [{ members: 'http://n1:4318', http: 'localhost:4317' }, 'both use port 4317'],
  [{ members: 'http://n1:4318', 'client-certificates': 'required' }, 'requires --tls'],
])('rejects %j: %s', (flags, message) => {
  expect(() => read(flags)).toThrow(message);
});
