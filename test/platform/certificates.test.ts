import { expect, test } from 'vitest';
import { listSubjectAltNames, formatCertificateNames } from '../../src/platform/certificates.ts';

test.each([
  [undefined, []],
  ['DNS:n1, DNS:localhost, IP Address:10.0.0.1', ['n1', 'localhost', '10.0.0.1']],
  ['URI:spiffe://mesh/ns/shop/sa/otel', ['spiffe://mesh/ns/shop/sa/otel']],
  ['email:n1, DNS:n2', ['n2']],
  // A single name that contains the separator. Node.js quotes such names.
  [String.raw`URI:"http://x/, DNS:n1", DNS:n2`, ['http://x/, DNS:n1', 'n2']],
  [String.raw`DNS:"a\", DNS:n1, DNS:\"b"`, ['a", DNS:n1, DNS:"b']],
])('parses the subject alternative names %j as %j', (subjectAltName, names) => {
  expect(listSubjectAltNames({ subjectAltName })).toEqual(names);
});

test('truncates the list of names, and replaces terminal control characters', () => {
  expect(formatCertificateNames([])).toBe('(no name)');
  expect(formatCertificateNames(['n1', '\u001B[2J', '3', '4', '5', '6'])).toBe('n1, ?[2J, 3, 4, 5, ...');
  expect(formatCertificateNames(['x'.repeat(1_000)])).toHaveLength(200);
});
