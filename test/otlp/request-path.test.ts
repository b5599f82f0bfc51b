/** Finding the path of a request whose span is named only after its method. */
import { expect, test } from 'vitest';
import { findRequestPath } from '../../src/otlp/request-path.ts';

test.each<[string, Record<string, unknown>, string | null]>([
  ['POST', { 'http.url': 'http://user:secret@shop:8080/api/checkout?token=1' }, '/api/checkout'],
  ['HTTP GET', { 'url.path': '/users/7', 'http.route': '/users/{id}' }, '/users/{id}'],
  ['GET', { 'http.route': '', 'http.target': '/cart#top' }, '/cart'],
  ['GET', { 'url.full': 'https://shop?next=/cart', 'url.path': 5 }, null],
  ['ingress', { 'http.url': 'http://shop/images/a.jpg' }, '/images/a.jpg'],
  ['GET /cart', { 'url.path': '/cart' }, null],
])('the path of %s with %j is %s', (name, attributes, path) => {
  expect(findRequestPath(name, (key) => attributes[key])).toBe(path);
});
