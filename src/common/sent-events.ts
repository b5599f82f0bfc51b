/** Reads a stream of server-sent events. The web UI and the commands use it, because `EventSource` cannot send a token. */
export interface SentEvent {
  /** The place to go on from after a break. */
  readonly id: string;
  /** null: only the place is new. */
  readonly data: string | null;
}

/** Ends with the stream, and rejects if it breaks. */
export async function* sentEvents(
  body: ReadableStream<Uint8Array<ArrayBuffer>>,
): AsyncGenerator<SentEvent, void, void> {
  const reader = body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = '';
  for (;;) {
    const { done, value } = await reader.read();
    if (done) return;
    const messages = `${rest}${value}`.split('\n\n');
    rest = messages.pop() ?? '';
    for (const message of messages) {
      const valueOf = (name: string): string | null => new RegExp(`^${name}: (.*)$`, 'm').exec(message)?.[1] ?? null;
      yield { id: valueOf('id') ?? '', data: valueOf('data') };
    }
  }
}
