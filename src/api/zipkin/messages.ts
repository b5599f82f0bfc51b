/** Zipkin's protobuf schemas (zipkin.proto in zipkin-api 1.0). Fields have the names that Zipkin's JSON uses. */
import { defineMessage, repeatedMessageField, messageField, scalarField } from '../../otlp/schema.ts';

const endpoint = defineMessage('Endpoint', [
  scalarField(1, 'serviceName', 'string'),
  scalarField(2, 'ipv4', 'bytes'),
  scalarField(3, 'ipv6', 'bytes'),
  scalarField(4, 'port', 'enum'),
]);

const annotation = defineMessage('Annotation', [
  scalarField(1, 'timestamp', 'fixed64'),
  scalarField(2, 'value', 'string'),
]);
const tag = defineMessage('Tag', [scalarField(1, 'key', 'string'), scalarField(2, 'value', 'string')]);

export const zipkinSpan = defineMessage('Span', [
  scalarField(1, 'traceId', 'id'),
  scalarField(2, 'parentId', 'id'),
  scalarField(3, 'id', 'id'),
  scalarField(4, 'kind', 'enum'),
  scalarField(5, 'name', 'string'),
  scalarField(6, 'timestamp', 'fixed64'),
  scalarField(7, 'duration', 'int64'),
  messageField(8, 'localEndpoint', endpoint),
  messageField(9, 'remoteEndpoint', endpoint),
  repeatedMessageField(10, 'annotations', annotation),
  repeatedMessageField(11, 'tags', tag),
  scalarField(12, 'debug', 'bool'),
  scalarField(13, 'shared', 'bool'),
]);

/** The request body. Only tests encode it: the server decodes each span on its own, to reject only malformed ones. */
export const listOfSpans = defineMessage('ListOfSpans', [repeatedMessageField(1, 'spans', zipkinSpan)]);
