/** Tests the conversion between page state and URLs. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { withParameters, parseLocation, formatUrl } from '../../ui/router.ts';
import { matchPath } from '../../ui/match-path.ts';
import { parseProxyPath } from '../../ui/proxy-path.ts';

const texts = fc.dictionary(fc.string({ unit: 'grapheme', minLength: 1 }), fc.string({ unit: 'grapheme' }));

test('round-trips arbitrary parameters through a URL', async () => {
  await fc.assert(
    fc.property(texts, (parameters) => {
      const pageLocation = { path: '/ui/', parameters: Object.fromEntries(Object.entries(parameters)) };
      expect(parseLocation(formatUrl(pageLocation))).toEqual(pageLocation);
    }),
  );
});

test('keeps a query readable in a URL', () => {
  const parameters = { q: 'service:checkout http.route=/cart last:1h' };
  expect(formatUrl({ path: '/ui/', parameters })).toBe('/ui/?q=service:checkout+http.route%3D/cart+last:1h');
});

test('preserves unrelated parameters when updating a URL', () => {
  const pageLocation = parseLocation('/ui/trace/1?theirs=1&span=a&find=b');
  expect(formatUrl(withParameters(pageLocation, { span: 'c', find: null }))).toBe('/ui/trace/1?theirs=1&span=c');
});

test.each([
  ['/ui/trace/:id', '/ui/trace/4bf9', { id: '4bf9' }],
  ['/ui/services/:name', '/ui/services/a%2Fb', { name: 'a/b' }],
  ['/ui/services/:name', '/ui/services/50%', { name: '50%' }],
  ['/ui/', '/ui', {}],
  ['/ui/', '/ui/map', null],
  ['/ui/map', '/ui/cluster', null],
])('matches the pattern %s against %s, yielding %j', (pattern, path, expected) => {
  expect(matchPath(pattern, path)).toEqual(expected);
});

test.each([
  ['http://n1:4318/ui/assets/index-1a.js', ''],
  ['https://tools.example/quorate/ui/assets/index-1a.js', '/quorate'],
  ['https://tools.example/ui/quorate/ui/compare/assets/index-1a.js', '/ui/quorate'],
  // The Vite development server, and a saved page.
  ['http://localhost:5173/ui/proxy-path.ts', ''],
  ['', ''],
])('derives the proxy prefix from the script URL %s as %j', (script, path) => {
  expect(parseProxyPath(script)).toBe(path);
});
