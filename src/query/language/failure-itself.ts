/** What every failed call has by definition, and so explains no failure. */
import type { SpanCondition } from './query.ts';

/** Attributes of the OpenTelemetry conventions, and what they were called before. */
const attributes =
  /^(?:http\.(?:response\.)?status_code|http\.status_text|rpc\.(?:grpc\.|response\.)?status_code|error(?:\.(?:type|kind|message|object|stack|msg))?|exception\..*|otel\.status_(?:code|description)|status\.(?:code|message))$/;

export const isFailureItself = (condition: SpanCondition): boolean =>
  condition.kind === 'status' ||
  (condition.kind === 'attribute' && condition.key !== null && attributes.test(condition.key));
