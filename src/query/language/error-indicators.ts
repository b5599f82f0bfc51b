/** Recognizes conditions that merely restate that a call failed, and therefore cannot explain the failure. */
import type { SpanCondition } from './query.ts';

/** Error attributes of the OpenTelemetry semantic conventions, including their deprecated names. */
const errorAttributePattern =
  /^(?:http\.(?:response\.)?status_code|http\.status_text|rpc\.(?:grpc\.|response\.)?status_code|error(?:\.(?:type|kind|message|object|stack|msg))?|exception\..*|otel\.status_(?:code|description)|status\.(?:code|message))$/;

export const isErrorIndicator = (condition: SpanCondition): boolean =>
  condition.kind === 'status' ||
  (condition.kind === 'attribute' && condition.key !== null && errorAttributePattern.test(condition.key));
