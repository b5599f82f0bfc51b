import { expect, test } from 'vitest';
import { decodeJsonExport } from '../../src/otlp/json/json-decode.ts';
import { tracesData } from '../../src/otlp/schema.ts';
import { readObject } from '../../src/otlp/read-object.ts';
import { WireReader } from '../../src/otlp/wire.ts';
import { writeObject } from '../../src/otlp/write-object.ts';
import { readCorpus } from '../support/corpus.ts';

test('round-trips every export of the corpus through writeObject and readObject', () => {
  for (const { name, body } of readCorpus<{ readonly name: string; readonly body: never }>('input', 0)) {
    const { request } = decodeJsonExport(Buffer.from(JSON.stringify(body)));
    const object = readObject(tracesData, new WireReader(request));
    expect(readObject(tracesData, new WireReader(writeObject(tracesData, object))), name).toEqual(object);
  }
});
