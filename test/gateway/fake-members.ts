/** Scriptable cluster members, for testing how a gateway balances and retries requests. */
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { Cell } from '../../src/gateway/cell.ts';
import { silentLogger as logger } from '../../src/common/logger.ts';
import { version, versionHeader } from '../../src/common/version.ts';
import type { Clock } from '../../src/platform/clock.ts';
import { SeededRandom } from '../support/seeded-random.ts';

type RequestHandler = (request: IncomingMessage, response: ServerResponse) => void;

const respondOk: RequestHandler = (_request, response) => void response.end('ok');

/** The response of a node without a quorum. */
export const respondUnavailable: RequestHandler = (_request, response) => {
  response.writeHead(503, { 'retry-after': '1' }).end('no quorum');
};

export class FakeMember {
  readonly id: string;
  clusterId: string | null = randomUUID();
  ready = true;
  role = 'follower';
  mode = 'cp';
  /** `holdsBack` is true if the cluster is archiving. `settings` is null if this member runs without `--archive`. */
  archive: { readonly holdsBack: boolean; readonly settings: object | null } | null = null;
  /** The member list that this member reports. */
  members: readonly { readonly id: string; readonly http: string }[] = [];
  /** Overrides fields of the status. */
  status: object = {};
  /** Handles every request except health probes. */
  onRequest: RequestHandler = respondOk;
  onProbe: RequestHandler = (_request, response) => {
    const { id, clusterId, mode, ready, role, archive } = this;
    const members = this.members.map((member) => ({ version, ...member }));
    response.end(JSON.stringify({ id, clusterId, mode, ready, role, disk: null, members, archive, ...this.status }));
  };
  /** The status of the request with which a gateway checks a member that reports no version. 404 marks an old release. */
  versionCheckStatus = 400;
  /** The number of requests received, excluding health probes. */
  requestCount = 0;
  probeCount = 0;
  readonly #server: Server;

  private constructor(id: string) {
    this.id = id;
    this.#server = createServer((request, response) => {
      request.resume();
      if (request.url === '/api/v1/cluster') {
        this.probeCount += 1;
        this.onProbe(request, response);
      } else if (request.url === '/api/v1/query-warnings?q=(') {
        response.writeHead(this.versionCheckStatus).end();
      } else if (request.url === '/livez') {
        response.writeHead(200, { [versionHeader]: version }).end();
      } else {
        this.requestCount += 1;
        this.onRequest(request, response);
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

export const createCell = (urls: readonly string[], clock: Clock): Cell =>
  new Cell({
    name: '',
    state: 'write',
    urls,
    clock,
    logger,
    random: new SeededRandom(7),
    nodeCredentials: { token: null, ca: null, certificate: null },
  });
