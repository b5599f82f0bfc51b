/** A fake JSON worker that returns the first chunk of a document, and throws on any other request. */
import { parentPort } from 'node:worker_threads';
import type { JsonWorkerResponse, JsonWorkerRequest } from '../../../src/api/json/json-messages.ts';

parentPort?.on('message', (message: JsonWorkerRequest) => {
  if (message.kind !== 'encode') throw new Error('planted failure');
  const bytes = Buffer.from('{"resourceSpans":[');
  parentPort?.postMessage(
    {
      kind: 'chunk',
      requestId: message.requestId,
      chunk: { bytes, isLast: false },
    } satisfies JsonWorkerResponse,
    [],
  );
});
