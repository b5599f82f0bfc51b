/** Members that do what a test says, for tests of how a gateway chooses. */
import { once } from 'node:events';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { Cell } from '../../src/gateway/cell.ts';
import { silentLogger as logger } from '../../src/common/logger.ts';
import type { Clock } from '../../src/platform/clock.ts';
import { SeededRandom } from '../support/seeded-random.ts';

type Answer = (request: IncomingMessage, response: ServerResponse) => void;

const ok: Answer = (_request, response) => void response.end('ok');

/** Without a quorum, a node answers exports so. */
export const unavailable: Answer = (_request, response) => {
  response.writeHead(503, { 'retry-after': '1' }).end('no quorum');
};

export class FakeMember {
  readonly id: string;
  ready = true;
  role = 'follower';
  /** Ids and URLs of all members, as it tells them. */
  members: readonly { readonly id: string; readonly http: string }[] = [];
  /** How it answers requests, and the question how it is. */
  answer: Answer = ok;
  answerLook: Answer = (_request, response) => {
    const { id, ready, role, members } = this;
    response.end(JSON.stringify({ id, mode: 'cp', ready, role, disk: null, members }));
  };
  /** Requests that it got, without the questions. */
  requests = 0;
  looks = 0;
  readonly #server: Server;

  private constructor(id: string) {
    this.id = id;
    this.#server = createServer((request, response) => {
      request.resume();
      if (request.url === '/api/v1/cluster') {
        this.looks += 1;
        this.answerLook(request, response);
      } else {
        this.requests += 1;
        this.answer(request, response);
      }
    });
  }

  static async start(id: string): Promise<FakeMember> {
    const member = new FakeMember(id);
    member.#server.listen(0, '127.0.0.1');
    await once(member.#server, 'listening');
    return member;
  }

  get url(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  async stop(): Promise<void> {
    this.#server.closeAllConnections();
    this.#server.close();
    await once(this.#server, 'close');
  }
}

export const cellOf = (urls: readonly string[], clock: Clock): Cell =>
  new Cell({
    name: '',
    state: 'write',
    urls,
    clock,
    logger,
    random: new SeededRandom(7),
    access: { token: null, ca: null, certificate: null },
  });
