/**
 * A mock of OpenAI's chat completions API. It first requests a tool call, and then responds with the tool's result. It
 * is also the HTTP proxy of the agents, and rejects and records their requests to other hosts.
 */
import { once } from 'node:events';
import { createServer, type IncomingMessage, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { json } from 'node:stream/consumers';

export const modelName = 'opal-4';

interface ChatRequest {
  readonly messages: readonly { readonly role: string; readonly content: unknown }[];
}

export class MockModel {
  /**
   * Total usage that the model has reported. `read`, `cached` and `written` count input, cached input and output
   * tokens.
   */
  readonly usage = { calls: 0, read: 0, cached: 0, written: 0 };
  /** Requests that were not for the model, such as `CONNECT api.example:443`. */
  readonly rejectedRequests: string[] = [];
  readonly #server: Server;

  private constructor() {
    this.#server = createServer((request, response) => {
      // Proxied requests have absolute URLs, so they never match this path.
      if (request.url !== '/v1/chat/completions') {
        this.rejectedRequests.push(`${request.method} ${request.url}`);
        response.writeHead(403).end();
        return;
      }
      void this.#complete(request).then((completion) => {
        response.writeHead(200, { 'content-type': 'application/json' }).end(JSON.stringify(completion));
      });
    }).on('connect', ({ url = '' }, socket) => {
      this.rejectedRequests.push(`CONNECT ${url}`);
      socket.end('HTTP/1.1 403 Forbidden\r\n\r\n');
    });
  }

  static async start(): Promise<MockModel> {
    const model = new MockModel();
    model.#server.listen(0, '127.0.0.1');
    await once(model.#server, 'listening');
    return model;
  }

  get url(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  stop(): void {
    this.#server.close();
    this.#server.closeAllConnections();
  }

  async #complete(request: IncomingMessage): Promise<object> {
    const { messages } = (await json(request)) as ChatRequest;
    const lastMessage = messages.at(-1);
    const isFirstCall = lastMessage?.role !== 'tool';
    const usage = { read: isFirstCall ? 120 : 180, cached: isFirstCall ? 0 : 100, written: isFirstCall ? 20 : 9 };
    this.usage.calls += 1;
    for (const field of ['read', 'cached', 'written'] as const) this.usage[field] += usage[field];
    const call = { name: 'find_order', arguments: '{"order": 4711}' };
    return {
      ...{ id: `chat-${this.usage.calls}`, object: 'chat.completion', created: 1_798_000_000, model: modelName },
      choices: [
        {
          index: 0,
          finish_reason: isFirstCall ? 'tool_calls' : 'stop',
          message: isFirstCall
            ? { role: 'assistant', content: null, tool_calls: [{ id: 'call_1', type: 'function', function: call }] }
            : { role: 'assistant', content: 'Your order is in Lübeck.' },
        },
      ],
      usage: {
        ...{ prompt_tokens: usage.read, completion_tokens: usage.written, total_tokens: usage.read + usage.written },
        prompt_tokens_details: { cached_tokens: usage.cached },
      },
    };
  }
}
