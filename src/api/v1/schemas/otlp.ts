/** Zod schemas for OTLP/JSON traces and logs, derived from the encoder's message schemas. */
import { z } from 'zod';
import { resourceLogs } from '../../../otlp/logs/log-schema.ts';
import { anyValue, type MessageSchema, resourceSpans, type ScalarType } from '../../../otlp/schema.ts';
import { boolean, integer, number, object, string } from './object.ts';

const scalars: Readonly<Record<ScalarType, z.ZodType>> = {
  string,
  bytes: string.describe('Bytes in base64.'),
  id: string.describe('An ID in hexadecimal digits.'),
  bool: boolean,
  uint32: integer,
  fixed32: integer,
  enum: integer,
  int64: string.describe('A 64-bit integer in decimal digits.'),
  fixed64: string.describe('A 64-bit integer in decimal digits.'),
  double: z
    .union([number, z.enum(['NaN', 'Infinity', '-Infinity'])])
    .describe('A number, or one of the strings `NaN`, `Infinity` and `-Infinity`.'),
};

/** Every field is optional, because protobuf omits default values. */
function convertMessage({ name, fields }: MessageSchema, extraFields: z.ZodRawShape = {}): z.ZodType {
  const shape = fields.map((field): [string, z.ZodType] => {
    const value =
      field.type !== 'message'
        ? scalars[field.type]
        : field.message === anyValue
          ? otlpAnyValue
          : convertMessage(field.message as MessageSchema);
    return [field.name, (field.repeated ? z.array(value) : value).optional()];
  });
  return z
    .strictObject({ ...Object.fromEntries(shape), ...extraFields })
    .describe(`The message \`${name}\` of the OTLP specification.`);
}

export const otlpAnyValue: z.ZodType = z.lazy(() => convertMessage(anyValue));

const provenanceFields = object({
  quorateTenant: [string.optional(), 'The tenant, unless it is `default`. Not part of OTLP; ignored on ingest.'],
  quorateWriter: [
    string.optional(),
    'The authenticated client that sent the data, if one was recorded. Not part of OTLP; ignored on ingest.',
  ],
  quorateRedaction: [
    string.optional(),
    'An opaque record of the redaction that applied to the data, if any. Not part of OTLP; kept on ingest.',
  ],
}).shape;

export const traceData = object({
  resourceSpans: [
    z.array(convertMessage(resourceSpans, provenanceFields)).optional(),
    'The spans, grouped by resource and scope.',
  ],
});

export const logsData = object({
  resourceLogs: [
    z.array(convertMessage(resourceLogs, provenanceFields)).optional(),
    'The log records, grouped by resource and scope.',
  ],
});
