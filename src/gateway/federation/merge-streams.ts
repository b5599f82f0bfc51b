/** Merges asynchronous streams in arrival order. */

type Source<Value> = AsyncGenerator<Value, void, void>;

/**
 * Reads each source at most one value ahead. Uses a queue of settled reads because `Promise.race` would leak memory: a
 * read that stays pending retains the result of every race that included it.
 */
export async function* mergeStreams<Value>(sources: readonly Source<Value>[]): Source<Value> {
  const settledReads: { readonly source: Source<Value>; readonly read: Promise<IteratorResult<Value, void>> }[] = [];
  let wakeUp = Promise.withResolvers<void>();
  const startRead = (source: Source<Value>): void => {
    const read = source.next();
    const enqueue = (): void => {
      settledReads.push({ source, read });
      wakeUp.resolve();
    };
    read.then(enqueue, enqueue);
  };
  for (const source of sources) startRead(source);
  try {
    for (let openSourceCount = sources.length; openSourceCount > 0;) {
      await wakeUp.promise;
      wakeUp = Promise.withResolvers();
      for (const { source, read } of settledReads.splice(0)) {
        const result = await read;
        if (result.done === true) openSourceCount -= 1;
        else {
          startRead(source);
          yield result.value;
        }
      }
    }
  } finally {
    for (const source of sources) source.return().catch(() => undefined);
  }
}
