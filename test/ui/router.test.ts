/** The state of a page survives its URL, whatever it is. */
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { withParameters, parseLocation, formatUrl } from '../../ui/router.ts';
import { matchPath } from '../../ui/match-path.ts';
import { parseProxyPath } from '../../ui/proxy-path.ts';

const texts = fc.dictionary(fc.string({ unit: 'grapheme', minLength: 1 }), fc.string({ unit: 'grapheme' }));

test('every state survives the way into a URL and back', () => {
  fc.assert(
    fc.property(texts, (parameters) => {
      const place = { path: '/ui/', parameters: Object.fromEntries(Object.entries(parameters)) };
      expect(parseLocation(formatUrl(place))).toEqual(place);
    }),
  );
});

test('a query stays readable in a URL', () => {
  const parameters = { q: 'service:checkout http.route=/cart last:1h' };
  expect(formatUrl({ path: '/ui/', parameters })).toBe('/ui/?q=service:checkout+http.route%3D/cart+last:1h');
});

test('a change keeps the parameters that it does not name', () => {
  const place = parseLocation('/ui/trace/1?theirs=1&span=a&find=b');
  expect(formatUrl(withParameters(place, { span: 'c', find: null }))).toBe('/ui/trace/1?theirs=1&span=c');
});

test.each([
  ['/ui/trace/:id', '/ui/trace/4bf9', { id: '4bf9' }],
  ['/ui/services/:name', '/ui/services/a%2Fb', { name: 'a/b' }],
  ['/ui/services/:name', '/ui/services/50%', { name: '50%' }],
  ['/ui/', '/ui', {}],
  ['/ui/', '/ui/map', null],
  ['/ui/map', '/ui/cluster', null],
])('%s and %s give %j', (pattern, path, parts) => {
  expect(matchPath(pattern, path)).toEqual(parts);
});

test.each([
  ['http://n1:4318/ui/assets/index-1a.js', ''],
  ['https://tools.example/quorate/ui/assets/index-1a.js', '/quorate'],
  ['https://tools.example/ui/quorate/ui/compare/assets/index-1a.js', '/ui/quorate'],
  // `npx vite ui`, and a saved page.
  ['http://localhost:5173/ui/proxy-path.ts', ''],
  ['', ''],
])('the path of the proxy before %s is %j', (script, path) => {
  expect(parseProxyPath(script)).toBe(path);
});
