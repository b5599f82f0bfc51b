/** A rule for a Jaeger tag also covers the OTLP field into which `quorate import` copies that tag. */
import { expect, test } from 'vitest';
import { convertJaegerTrace } from '../../../src/cli/import/jaeger-traces.ts';
import { type DecodedSpan, decodeTrace } from '../../../src/otlp/read-trace.ts';
import { computeRedactionHash, type RedactionRules } from '../../../src/otlp/redaction/redaction-rules.ts';
import { Redactor } from '../../../src/otlp/redaction/redactor.ts';
import { encodeResourceSpans } from '../../../src/otlp/regroup-spans.ts';
import { tracesData } from '../../../src/otlp/schema.ts';
import { noSpanLimits } from '../../../src/otlp/span-limits.ts';
import { type Scope, walkExportSync } from '../../../src/otlp/walk.ts';
import { writeObject } from '../../../src/otlp/write-object.ts';
import { runSync } from '../../../src/platform/executor.ts';
import { testHashKey } from '../../support/secrets.ts';

const hashKey = Buffer.from(testHashKey);
const secrets = { 'otel.status_description': 'no account for ada', 'w3c.tracestate': 'user=grace', event: 'alan paid' };

/** Returns the stored form of a Jaeger span that has all the secrets. */
function importSpan(rules: Partial<RedactionRules>, status: string): Buffer {
  const { event, ...tag } = secrets;
  const logs = ['started', event, event].map((value) => ({ timestamp: 1, fields: [{ key: 'event', value }] }));
  const spans = [{ traceID: '1', spanID: '2', startTime: 1, tag: { ...tag, 'otel.status_code': status }, logs }];
  const body = writeObject(tracesData, { resourceSpans: convertJaegerTrace({ spans }) });
  const redactor = new Redactor({ remove: [], hash: [], hashKey, cards: false, prompts: false, ...rules });
  const { request, walked } = runSync(redactor.redact({ request: body, walked: walkExportSync(body, noSpanLimits) }));
  const span = request.subarray(walked.spans.start[0], walked.spans.end[0]);
  return Buffer.from(encodeResourceSpans(walked.scopes[0] as Scope, [span]));
}

const cases: readonly [keyof typeof secrets, string, (span: DecodedSpan) => unknown, string][] = [
  ['otel.status_description', 'ERROR', (span) => span.status.message, ''],
  ['otel.status_description', 'OK', (span) => span.status.message, ''],
  ['w3c.tracestate', 'OK', (span) => span.traceState, ''],
  ['event', 'OK', (span) => span.events[2]?.name, 'redacted'],
];

test.each(cases)('a rule for %s covers its field in a span with status %s', (key, status, readField, removedValue) => {
  for (const [rules, expected] of [
    [{ remove: [key] }, removedValue],
    [{ hash: [key] }, computeRedactionHash(hashKey, Buffer.from(secrets[key]))],
  ] as const) {
    const stored = importSpan(rules, status);
    expect(decodeTrace(stored).map(readField)).toEqual([expected]);
    expect(Object.values(secrets).filter((secret) => !stored.includes(secret))).toEqual([secrets[key]]);
  }
});
