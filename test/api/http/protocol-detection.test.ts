/** Protocol detection from the first bytes of a connection. */
import { expect, test } from 'vitest';
import { detectProtocol } from '../../../src/api/http/protocol-detection.ts';

test.each([
  ['PRI * HTTP/2.0\r\n', 'http/2'],
  ['POST /v1/traces HTTP/1.1\r\n', 'http/1'],
  ['PUT', 'http/1'],
  ['\u0016\u0003\u0001', 'tls'],
  ['\u0000\u0001\u0002', 'unknown'],
  ['PR', 'unknown'],
  ['', 'unknown'],
] as const)('detects %j as %s', (firstBytes, protocol) => {
  expect(detectProtocol(Buffer.from(firstBytes, 'latin1'))).toBe(protocol);
});
