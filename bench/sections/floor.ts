/**
 * What three Node.js processes must spend to put an export on three disks: HTTP in, one message to each follower, a
 * synced LevelDB batch and a synced hard state on each node, an answer after a majority. It checks, compresses and
 * indexes nothing.
 *
 *   node bench/sections/floor.ts DIRECTORY PORT [PORT OF A FOLLOWER ...]    a follower names no others
 */
import { constants } from 'node:fs';
import { open } from 'node:fs/promises';
import { createServer, type ServerResponse } from 'node:http';
import { connect, createServer as createTcpServer, type Socket } from 'node:net';
import { Level } from 'level';

const host = '127.0.0.1';
const hardStateBytes = 8192;
const headBytes = 8;

const [directory = '', port = '', ...followers] = process.argv.slice(2);
const store = new Level<Buffer, Buffer>(directory, {
  keyEncoding: 'buffer',
  valueEncoding: 'buffer',
  compression: false,
});
await store.open();
const hardState = await open(`${directory}.hard`, constants.O_RDWR | constants.O_CREAT | constants.O_DSYNC);
const state = Buffer.alloc(hardStateBytes);
await hardState.write(state, 0, state.length, state.length);

interface Put {
  readonly value: Buffer;
  readonly done: () => void;
}
let staged: Put[] = [];
let isWriting = false;
let written = 0;

/** Resolves when the bytes are on this disk. One write is in flight; what comes meanwhile shares the next one. */
function put(value: Buffer): Promise<void> {
  return new Promise((done) => {
    staged.push({ value, done });
    if (!isWriting) void writeStaged();
  });
}

async function writeStaged(): Promise<void> {
  isWriting = true;
  while (staged.length > 0) {
    const group = staged;
    staged = [];
    const puts = group.map(({ value }) => ({ type: 'put' as const, key: keyOf((written += 1)), value }));
    await store.batch(puts, { sync: true });
    await hardState.write(state, 0, state.length, (written % 2) * state.length);
    for (const { done } of group) done();
  }
  isWriting = false;
}

function keyOf(number: number): Buffer {
  const key = Buffer.alloc(8);
  key.writeUInt32BE(number, 4);
  return key;
}

/** Length u32, id u32, body. */
function frameOf(id: number, body: Buffer): Buffer {
  const head = Buffer.alloc(headBytes);
  head.writeUInt32LE(body.length, 0);
  head.writeUInt32LE(id, 4);
  return Buffer.concat([head, body]);
}

function readFrames(socket: Socket, onFrame: (id: number, body: Buffer) => void): void {
  let rest: Buffer = Buffer.alloc(0);
  socket.on('data', (data: Buffer) => {
    rest = Buffer.concat([rest, data]);
    while (rest.length >= headBytes && rest.length >= headBytes + rest.readUInt32LE(0)) {
      const end = headBytes + rest.readUInt32LE(0);
      onFrame(rest.readUInt32LE(4), rest.subarray(headBytes, end));
      rest = rest.subarray(end);
    }
  });
}

function follow(): void {
  const server = createTcpServer({ noDelay: true }, (socket) => {
    socket.on('error', () => undefined);
    readFrames(socket, (id, body) => void put(body).then(() => socket.write(frameOf(id, Buffer.alloc(0)))));
  });
  server.listen(Number(port), host);
}

async function lead(): Promise<void> {
  const waiting = new Map<number, () => void>();
  const dial = (follower: string): Promise<Socket> =>
    new Promise((connected, failed) => {
      const socket = connect({ port: Number(follower), host, noDelay: true }, () => connected(socket));
      socket.once('error', failed);
      readFrames(socket, (id) => waiting.get(id)?.());
    });
  const sockets = await Promise.all(followers.map(dial));
  let queue: { readonly body: Buffer; readonly response: ServerResponse }[] = [];
  let isSending = false;
  let blocks = 0;
  /** One block is in flight; exports that come meanwhile share the next one. */
  const send = async (): Promise<void> => {
    isSending = true;
    while (queue.length > 0) {
      const exports = queue;
      queue = [];
      const body = Buffer.concat(exports.map((one) => one.body));
      const id = (blocks += 1);
      const majority = new Promise<void>((done) => waiting.set(id, done));
      for (const socket of sockets) socket.write(frameOf(id, body));
      await Promise.all([put(body), majority]);
      waiting.delete(id);
      for (const { response } of exports) response.writeHead(200, { 'content-type': 'application/x-protobuf' }).end();
    }
    isSending = false;
  };
  const server = createServer((request, response) => {
    const pieces: Buffer[] = [];
    request.on('data', (piece: Buffer) => pieces.push(piece));
    request.on('end', () => {
      queue.push({ body: Buffer.concat(pieces), response });
      if (!isSending) void send();
    });
  });
  server.listen(Number(port), host);
}

if (followers.length === 0) follow();
else await lead();
