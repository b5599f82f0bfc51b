/** Parses server-sent events. The web UI and the CLI use this instead of `EventSource`, which cannot send a token. */
export interface ServerSentEvent {
  /** The position from which to resume after a disconnect. */
  readonly id: string;
  /** Null if the event only advances the position. */
  readonly data: string | null;
}

/** Yields events until the stream ends. Throws if the stream fails. */
export async function* readServerSentEvents(
  body: ReadableStream<Uint8Array<ArrayBuffer>>,
): AsyncGenerator<ServerSentEvent, void, void> {
  const reader = body.pipeThrough(new TextDecoderStream()).getReader();
  let buffered = '';
  for (;;) {
    const { done, value } = await reader.read();
    if (done) return;
    const messages = `${buffered}${value}`.split('\n\n');
    buffered = messages.pop() ?? '';
    for (const message of messages) {
      // JSON may contain U+2028 and U+2029, which `.` and the `m` flag treat as line breaks.
      const readField = (name: string): string | null =>
        new RegExp(`(?:^|\\n)${name}: ([^\\r\\n]*)`).exec(message)?.[1] ?? null;
      yield { id: readField('id') ?? '', data: readField('data') };
    }
  }
}
