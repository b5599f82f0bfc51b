/** The messages of opentelemetry-proto 1.11 that make up an export of logs (logs.proto). See ../schema.ts. */
import {
  anyValue,
  defineMessage,
  instrumentationScope,
  keyValue,
  messageField,
  repeatedMessageField,
  resource,
  scalarField,
} from '../schema.ts';

export const logRecord = defineMessage('LogRecord', [
  scalarField(1, 'timeUnixNano', 'fixed64'),
  scalarField(2, 'severityNumber', 'enum'),
  scalarField(3, 'severityText', 'string'),
  messageField(5, 'body', anyValue),
  repeatedMessageField(6, 'attributes', keyValue),
  scalarField(7, 'droppedAttributesCount', 'uint32'),
  scalarField(8, 'flags', 'fixed32'),
  scalarField(9, 'traceId', 'id'),
  scalarField(10, 'spanId', 'id'),
  scalarField(11, 'observedTimeUnixNano', 'fixed64'),
  scalarField(12, 'eventName', 'string'),
]);

export const scopeLogs = defineMessage('ScopeLogs', [
  messageField(1, 'scope', instrumentationScope),
  repeatedMessageField(2, 'logRecords', logRecord),
  scalarField(3, 'schemaUrl', 'string'),
]);

export const resourceLogs = defineMessage('ResourceLogs', [
  messageField(1, 'resource', resource),
  repeatedMessageField(2, 'scopeLogs', scopeLogs),
  scalarField(3, 'schemaUrl', 'string'),
]);

/** The schema of both ExportLogsServiceRequest and LogsData, which have the same fields. */
export const logsData = defineMessage('LogsData', [repeatedMessageField(1, 'resourceLogs', resourceLogs)]);

/** The tags of the fields of LogRecord. */
export const logRecordTags = {
  time: 0x09,
  severityNumber: 0x10,
  severityText: 0x1a,
  body: 0x2a,
  attributes: 0x32,
  droppedAttributesCount: 0x38,
  flags: 0x45,
  traceId: 0x4a,
  spanId: 0x52,
  observedTime: 0x59,
  eventName: 0x62,
} as const;

/**
 * Field 536,870,000 of LogRecord, a varint that OTLP does not define. Commands that copy stored records send the repeat
 * number in it (number-repeats.ts), because the records of one export may reach the target in several requests.
 */
export const repeatNumberTag = 4_294_960_000;

/** The names of the SeverityNumber enum, indexed by value. */
export const severityNames: readonly string[] = [
  'UNSPECIFIED',
  ...['TRACE', 'DEBUG', 'INFO', 'WARN', 'ERROR', 'FATAL'].flatMap((level) => ['', 2, 3, 4].map((n) => `${level}${n}`)),
].map((name) => `SEVERITY_NUMBER_${name}`);
