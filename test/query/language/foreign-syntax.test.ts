/** Queries of other tools, and with the quotes of phones and chats: each finds what it means, or gets the query that does. */
import { expect, test } from 'vitest';
import { formatQuery } from '../../../src/query/language/format-query.ts';
import { parseQuery, QueryError } from '../../../src/query/language/parse-query.ts';

const id = '4bf92f3577b34da6a3ce929d0e0e4736';

/** The corrected query; null: there is none. */
function suggested(text: string): string | null {
  try {
    parseQuery(text);
  } catch (error) {
    if (error instanceof QueryError) return error.suggestion;
    throw error;
  }
  throw new Error(`${text} is a query`);
}

test.each([
  ['{ resource.service.name = "x" && duration > 1s }', 'service:x >1s'],
  ['{ resource.service.name = "x" } && { span.http.status_code >= 500 }', '{service:x} {http.status_code>=500}'],
  ['{ rootServiceName = "x" && status = error }', '{error} {root service:x}'],
  ['{ traceDuration > 2s }', 'trace>2s'],
  ['{ resource.service.name =~ "a|b" && name =~ "GET .*" }', '(service:a or service:b) operation:/^GET /'],
  ['{ span.a != nil && !(kind = server) }', 'a=* -kind:server'],
  ['{ 400 <= span.code && .flag }', 'code>=400 flag=true'],
  [`{ trace:id = "${id}" }`, `trace:${id}`],
  ['{ name = "a" } | select(span.b)', 'operation:a'],
])('TraceQL: %s', (text, own) => expect(suggested(text)).toBe(own));

test.each([
  [
    'service.name:"checkout" AND http.status_code:[500 TO *] AND NOT root',
    'service:checkout (http.status_code>=500) -root',
  ],
  ['_exists_:user.id', 'user.id=*'],
  ['http.status_code:[400 TO 499]', '(http.status_code>=400 http.status_code<=499)'],
  [
    "SELECT * FROM spans WHERE service_name = 'x' AND duration_ms > 200 ORDER BY time DESC LIMIT 20",
    'service:x >200ms',
  ],
  ["serviceName IN ('a', 'b') AND user.id IS NOT NULL", '(service:a or service:b) user.id=*'],
  ["name LIKE '%cart%' AND a NOT LIKE 'x%'", 'name=/cart/ a!=/^x/'],
  ['duration between 1s and 2s', '(>=1s <=2s)'],
  ['{"error":"true","http.status_code":"500"}', 'error http.status_code=500'],
  ['service =~ "x.*" and error', 'service=/x.*/ error'],
  ['service:a&&error', 'service:a error'],
  ['a=x, error', 'a=x error'],
])('Lucene, SQL, Jaeger: %s', (text, own) => expect(suggested(text)).toBe(own));

test.each([
  '{ status = error } >> { kind = server }',
  '{ status = error } | count() > 2',
  'select service, count(*) from spans group by service',
  '{service_name="x"} |= "timeout"',
])('what this search cannot ask gets no other query: %s', (text) => {
  expect(suggested(text)).toBeNull();
  expect(() => parseQuery(text)).toThrow('this search has no such condition');
});

test.each(['“x y”', '„x y“', '«x y»', '‘x y’', '”x y”', '“x y"', '`x y`', '「x y」', '＂x y＂'])(
  'quotes: %s',
  (value) => expect(parseQuery(`service:${value} error`)).toEqual(parseQuery('service:"x y" error')),
);

test.each([
  ['service：x', 'service:x'],
  ['duration≥200ms', '>=200ms'],
  ['&gt;200ms', '>200ms'],
  ['`service:x error`', 'service:x error'],
  ['service:"x”', 'service:"x"'],
])('signs: %s', (text, own) => expect(suggested(text)).toBe(own));

test('a long line is a minus', () => {
  for (const line of '–—−') expect(parseQuery(`${line}error`)).toEqual(parseQuery('-error'));
});

test.each([
  ['resource.host.name=x', 'host.name=x'],
  ['.oven=x', 'oven=x'],
  ['span.kind=server', 'kind:server'],
  ['serviceName=x', 'service:x'],
])('%s is an attribute of that name; on spans without one, it is %s', (text, own) => {
  const key = text.slice(0, text.indexOf('='));
  expect(parseQuery(text)).toEqual(parseQuery(`"${key}"=${text.slice(key.length + 1)} or -"${key}"=* ${own}`));
  expect(parseQuery(formatQuery(parseQuery(text)))).toEqual(parseQuery(text));
});

test.each([`trace_id=${id}`, `traceId:"${id}"`, `trace.id=0x${id}`, `trace=${id.toUpperCase()}`])('%s', (text) =>
  expect(parseQuery(text)).toEqual(parseQuery(`trace:${id}`)),
);
