/** The conformance suite for PipeNetwork implementations. */
import { describe, expect, it } from 'vitest';
import type { Address, Pipe, PipeNetwork } from '../../src/platform/pipe.ts';
import { hangTimeoutMs } from '../support/timeouts.ts';
import { toBytes, expectRejection, toLatin1, type TestDriver } from './harness.ts';

export interface PipeSubject {
  readonly drive: TestDriver;
  /** Two nodes' views of one network. */
  readonly server: PipeNetwork;
  readonly client: PipeNetwork;
  /** The host on which the server may listen. Port 0 selects a free port. */
  readonly host: string;
}

/** Collects the bytes of a pipe, and lets a test wait for them. */
class PipeReader {
  readonly pipe: Pipe;
  received = '';
  closeCount = 0;
  #wake: () => void = () => {};

  constructor(pipe: Pipe) {
    this.pipe = pipe;
    pipe.onData = (chunk) => {
      expect(this.closeCount).toBe(0);
      this.received += toLatin1(chunk);
      this.#wake();
    };
    pipe.onClose = () => {
      this.closeCount++;
      this.#wake();
    };
  }

  async waitUntil(predicate: (reader: PipeReader) => boolean): Promise<void> {
    while (!predicate(this)) await new Promise<void>((resolve) => (this.#wake = resolve));
  }
}

export function describePipeConformance(name: string, open: () => PipeSubject): void {
  describe(`PipeNetwork: ${name}`, () => {
    const scenario = (title: string, body: (subject: PipeSubject) => Promise<void>): void =>
      it(title, () => {
        const subject = open();
        return subject.drive(() => body(subject));
      });

    /** Starts a listener and connects to it. Returns the listener and both ends of the pipe. */
    const connectPair = async ({ server, client, host }: PipeSubject) => {
      let accept: (reader: PipeReader) => void = () => {};
      const accepted = new Promise<PipeReader>((resolve) => (accept = resolve));
      const listener = await server.listen({ host, port: 0 }, (pipe) => accept(new PipeReader(pipe)));
      const clientEnd = new PipeReader(await client.connect(listener.address, { timeoutMs: hangTimeoutMs }));
      return { listener, clientEnd, serverEnd: await accepted };
    };

    scenario('bytes arrive complete and in order, in both directions', async (subject) => {
      const { listener, clientEnd, serverEnd } = await connectPair(subject);
      expect(listener.address.port).toBeGreaterThan(0);
      clientEnd.pipe.write([toBytes('hello '), toBytes(''), toBytes('there')]);
      clientEnd.pipe.write([toBytes('!')]);
      serverEnd.pipe.write([toBytes('and back')]);
      await serverEnd.waitUntil((reader) => reader.received.length >= 12);
      await clientEnd.waitUntil((reader) => reader.received.length >= 8);
      expect([serverEnd.received, clientEnd.received]).toEqual(['hello there!', 'and back']);
      clientEnd.pipe.close();
      await serverEnd.waitUntil((reader) => reader.closeCount > 0);
      await listener.close();
    });

    scenario('large writes arrive intact, and count as queued until they are sent', async (subject) => {
      const { listener, clientEnd, serverEnd } = await connectPair(subject);
      const payload = new Uint8Array(1 << 20).map((_, n) => 32 + ((n * 7) % 90));
      for (let n = 0; n < 8; n++) clientEnd.pipe.write([payload]);
      expect(clientEnd.pipe.queuedBytes).toBeGreaterThan(0);
      await serverEnd.waitUntil((reader) => reader.received.length >= 8 * payload.length);
      expect(serverEnd.received === toLatin1(payload).repeat(8)).toBe(true);
      clientEnd.pipe.write([toBytes('.')]);
      await serverEnd.waitUntil((reader) => reader.received.length > 8 * payload.length);
      expect(clientEnd.pipe.queuedBytes).toBeLessThan(2);
      clientEnd.pipe.close();
      await listener.close();
    });

    scenario('closing notifies each side once, and no data follows', async (subject) => {
      const { listener, clientEnd, serverEnd } = await connectPair(subject);
      serverEnd.pipe.close();
      serverEnd.pipe.close();
      await clientEnd.waitUntil((reader) => reader.closeCount > 0);
      await serverEnd.waitUntil((reader) => reader.closeCount > 0);
      clientEnd.pipe.write([toBytes('into the void')]);
      serverEnd.pipe.write([toBytes('into the void')]);
      clientEnd.pipe.close();
      await listener.close();
      expect([clientEnd.closeCount, serverEnd.closeCount, clientEnd.received, serverEnd.received]).toEqual([
        1,
        1,
        '',
        '',
      ]);
    });

    scenario(
      'a closed listener rejects new connections, keeps existing ones, and frees its address',
      async (subject) => {
        const { listener, clientEnd } = await connectPair(subject);
        await listener.close();
        await expectRejection(subject.client.connect(listener.address, { timeoutMs: 200 }), {});
        clientEnd.pipe.write([toBytes('pipes outlive their listener')]);
        expect(clientEnd.closeCount).toBe(0);
        clientEnd.pipe.close();
        const newListener = await subject.server.listen(listener.address, () => {});
        expect(newListener.address).toEqual(listener.address);
        await newListener.close();
      },
    );

    scenario('listening on an address that is in use fails', async (subject) => {
      const listener = await subject.server.listen({ host: subject.host, port: 0 }, () => {});
      const addressInUse: Address = listener.address;
      await expectRejection(
        subject.server.listen(addressInUse, () => {}),
        { code: 'EADDRINUSE' },
      );
      await listener.close();
    });
  });
}
