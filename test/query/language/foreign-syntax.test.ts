/**
 * Queries in the syntax of other tools, or with typographic punctuation. Each one either parses as intended or is
 * rejected with a suggested equivalent.
 */
import { expect, test } from 'vitest';
import { formatQuery } from '../../../src/query/language/format-query.ts';
import { parseQuery, QueryError } from '../../../src/query/language/parse-query.ts';

const id = '4bf92f3577b34da6a3ce929d0e0e4736';

/** Returns the suggested query, or null if there is none. Throws if the text parses. */
function getSuggestion(text: string): string | null {
  try {
    parseQuery(text);
  } catch (error) {
    if (error instanceof QueryError) return error.suggestion;
    throw error;
  }
  throw new Error(`${text} parsed without an error`);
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
])('suggests an equivalent for the TraceQL query %s', (text, equivalent) =>
  expect(getSuggestion(text)).toBe(equivalent),
);

test.each([
  [
    'service.name:"checkout" AND http.status_code:[500 TO *] AND NOT root',
    'service:checkout (http.status_code>=500) -root',
  ],
  ['_exists_:user.id', 'user.id=*'],
  ['SELECT * FROM spans WHERE error != true', '-error'],
  ['SELECT * FROM spans WHERE error <> false', 'error'],
  ['SELECT * FROM spans WHERE error = false', '-error'],
  ['SELECT * FROM spans WHERE user.id != *', '-user.id=*'],
  ['http.status_code:[400 TO 499]', '(http.status_code>=400 http.status_code<=499)'],
  [
    "SELECT * FROM spans WHERE service_name = 'x' AND duration_ms > 200 ORDER BY time DESC LIMIT 20",
    'service:x >200ms',
  ],
  ["serviceName IN ('a', 'b') AND user.id IS NOT NULL", '(service:a or service:b) user.id=*'],
  ["name LIKE '%cart%' AND a NOT LIKE 'x%'", 'name=/cart/ a!=/^x/'],
  ['duration between 1s and 2s', '(>=1s <=2s)'],
  ['{"error":"true","http.status_code":"500"}', 'error http.status_code=500'],
  ['service =~ "x.*" and error', 'service=/^x/ error'],
  ['service:a&&error', 'service:a error'],
  ['a=x, error', 'a=x error'],
])('suggests an equivalent for the Lucene, SQL or Jaeger query %s', (text, equivalent) =>
  expect(getSuggestion(text)).toBe(equivalent),
);

test.each([
  '{ status = error } >> { kind = server }',
  '{ status = error } | count() > 2',
  'select service, count(*) from spans group by service',
  '{service_name="x"} |= "timeout"',
])('suggests nothing for a query that has no equivalent: %s', (text) => {
  expect(getSuggestion(text)).toBeNull();
  expect(() => parseQuery(text)).toThrow('has no equivalent here');
});

test.each(['“x y”', '„x y“', '«x y»', '‘x y’', '”x y”', '“x y"', '`x y`', '「x y」', '＂x y＂'])(
  'accepts the quotation marks in %s',
  (value) => expect(parseQuery(`service:${value} error`)).toEqual(parseQuery('service:"x y" error')),
);

test.each([
  ['service：x', 'service:x'],
  ['duration≥200ms', '>=200ms'],
  ['&gt;200ms', '>200ms'],
  ['`service:x error`', 'service:x error'],
  ['service:"x”', 'service:"x"'],
])('suggests plain punctuation for %s', (text, equivalent) => expect(getSuggestion(text)).toBe(equivalent));

test('accepts typographic dashes as a minus sign', () => {
  for (const dash of '–—−') expect(parseQuery(`${dash}error`)).toEqual(parseQuery('-error'));
});

test.each([
  ['resource.host.name=x', 'host.name=x'],
  ['.oven=x', 'oven=x'],
  ['span.kind=server', 'kind:server'],
  ['serviceName=x', 'service:x'],
  ['span.user.id=*', 'user.id=*'],
  ['tags.error=true', 'error'],
  ['hasError=0', '-error'],
  ['has_error=yes', 'error'],
  ['has_error=no', '-error'],
])('treats %s as an attribute, and as %s on spans without that attribute', (text, equivalent) => {
  const key = text.slice(0, text.indexOf('='));
  expect(parseQuery(text)).toEqual(parseQuery(`"${key}"=${text.slice(key.length + 1)} or -"${key}"=* ${equivalent}`));
  expect(parseQuery(formatQuery(parseQuery(text)))).toEqual(parseQuery(text));
});

test.each([
  ['event.name', '=*'],
  ['event.name', '=login'],
  ['event.name', '!=login'],
  ['event.kind', '!=client'],
  ['resource.name', '!=db'],
  ['operation.name', '=*'],
  ['service_name', '=*'],
  ['has_error', '=*'],
  ['has_error', '>0'],
  ['tags.error', '=timeout'],
])('%s%s does not match spans without that attribute', (key, comparison) =>
  expect(parseQuery(`${key}${comparison}`)).toEqual(parseQuery(`"${key}"${comparison}`)),
);

test.each([`trace_id=${id}`, `traceId:"${id}"`, `trace.id=0x${id}`, `trace=${id.toUpperCase()}`])(
  'parses %s as a trace ID condition',
  (text) => expect(parseQuery(text)).toEqual(parseQuery(`trace:${id}`)),
);
