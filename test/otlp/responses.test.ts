import { describe, expect, test } from 'vitest';
import { getContentType, encodeExportResponse, encodeRpcStatus } from '../../src/otlp/responses.ts';
import { decodeReference } from './reference.ts';

const toText = (bytes: Uint8Array): string => Buffer.from(bytes).toString();

test('returns the content type of each encoding', () => {
  expect(getContentType('protobuf')).toBe('application/x-protobuf');
  expect(getContentType('json')).toBe('application/json');
});

describe('export responses', () => {
  test('omits partial_success on full success', () => {
    const success = { rejectedSpans: 0, message: '' };
    expect(encodeExportResponse('protobuf', success)).toHaveLength(0);
    expect(toText(encodeExportResponse('json', success))).toBe('{}');
  });

  test.each([
    [
      { rejectedSpans: 3, message: 'span 0: trace ID must be 16 bytes, got 8' },
      { rejectedSpans: '3', errorMessage: 'span 0: trace ID must be 16 bytes, got 8' },
    ],
    [{ rejectedSpans: 2 ** 40, message: '' }, { rejectedSpans: '1099511627776' }],
    [{ rejectedSpans: 0, message: 'a warning, ü' }, { errorMessage: 'a warning, ü' }],
  ])('encodes the partial success %j', (partial, partialSuccess) => {
    expect(decodeReference('ExportTraceServiceResponse', encodeExportResponse('protobuf', partial))).toEqual({
      partialSuccess,
    });
    expect(JSON.parse(toText(encodeExportResponse('json', partial)))).toEqual({ partialSuccess });
  });
});

test('encodes RetryInfo and BadRequest details in a google.rpc.Status', () => {
  const message = 'resourceSpans: must be an array';
  const status = { code: 3, message, retryAfterSeconds: 2, badField: 'resourceSpans' };
  const violation = { field: 'resourceSpans', description: message };
  expect(JSON.parse(toText(encodeRpcStatus('json', status)))).toEqual({
    code: 3,
    message,
    details: [
      { '@type': 'type.googleapis.com/google.rpc.RetryInfo', retryDelay: '2s' },
      { '@type': 'type.googleapis.com/google.rpc.BadRequest', fieldViolations: [violation] },
    ],
  });
  const { details } = decodeReference('RpcStatus', encodeRpcStatus('protobuf', status)) as {
    details: { typeUrl: string; value: string }[];
  };
  const decodedDetails = details.map(({ typeUrl, value }) =>
    decodeReference(typeUrl.replace('type.googleapis.com/google.rpc.', ''), Buffer.from(value, 'base64')),
  );
  expect(decodedDetails).toEqual([{ retryDelay: { seconds: '2' } }, { fieldViolations: [violation] }]);
});

test.each([
  { code: 14, message: 'no leader: send it again' },
  { code: 3, message: '' },
  { code: 0, message: 'm' },
])('encodes the google.rpc.Status %j', (status) => {
  expect(JSON.parse(toText(encodeRpcStatus('json', status)))).toEqual(status);
  const decoded = { code: 0, message: '', ...decodeReference('RpcStatus', encodeRpcStatus('protobuf', status)) };
  expect(decoded).toEqual(status);
});
