/**
 * The table of random faults, with their relative weights. An *effect* is a disk write, a sent message or an applied
 * entry. A *deaf* node receives no messages, and a *mute* one sends none. Entries travel on the *bulk* channel, and
 * heartbeats and votes on the *control* channel.
 */
import { pickNode, withLeader, type Fault } from './context.ts';
import { crash, crashAtEffect, stopCleanly, pause } from './process.ts';
import { isolate, partition, cutOneWay, cutNodeLinks, degradeNetwork, corruptMessages } from './network.ts';
import { stallDisk, stallOrSlowDown, failWrites, fillDisk, failIndexWrites } from './disk.ts';
import {
  damageLog,
  damageOldEntry,
  damageHardState,
  damageIndex,
  loseLog,
  loseHardState,
  rollBackHardState,
  replaceDisk,
} from './damage.ts';
import { addMember, removeMember, replaceMember } from './members.ts';
import { jumpClock, driftClock } from './clock.ts';
import { transferLeadership } from './leadership.ts';

export const faults: readonly Fault[] = [
  { name: 'process crash', weight: 8, inject: (ctx) => crash(ctx, pickNode(ctx), 'process') },
  { name: 'power loss', weight: 8, inject: (ctx) => crash(ctx, pickNode(ctx), 'power') },
  { name: 'power loss everywhere', weight: 2, inject: (ctx) => ctx.nodes.forEach((node) => crash(ctx, node, 'power')) },
  { name: 'leader crash', weight: 6, inject: (ctx) => withLeader(ctx, (node) => crash(ctx, node, 'process')) },
  { name: 'crash at an effect', weight: 12, inject: (ctx) => crashAtEffect(ctx, pickNode(ctx)) },
  {
    name: 'leader crash at an effect',
    weight: 8,
    inject: (ctx) => withLeader(ctx, (node) => crashAtEffect(ctx, node)),
  },
  { name: 'clean stop', weight: 5, inject: stopCleanly },
  { name: 'leadership transfer', weight: 8, inject: transferLeadership },
  { name: 'pause', weight: 8, inject: (ctx) => pause(ctx, pickNode(ctx)) },
  { name: 'leader pause', weight: 6, inject: (ctx) => withLeader(ctx, (node) => pause(ctx, node)) },
  { name: 'isolation', weight: 7, inject: (ctx) => isolate(ctx, pickNode(ctx)) },
  { name: 'leader isolation', weight: 6, inject: (ctx) => withLeader(ctx, (node) => isolate(ctx, node)) },
  { name: 'split', weight: 6, inject: partition },
  { name: 'one-way cut', weight: 7, inject: cutOneWay },
  { name: 'deaf node', weight: 3, inject: (ctx) => cutNodeLinks(ctx, 'deaf', 'all', 'in') },
  { name: 'mute node', weight: 3, inject: (ctx) => cutNodeLinks(ctx, 'mute', 'all', 'out') },
  { name: 'bulk cut', weight: 5, inject: (ctx) => cutNodeLinks(ctx, 'no bulk from', 'bulk', 'out') },
  { name: 'control cut', weight: 2, inject: (ctx) => cutNodeLinks(ctx, 'no control from', 'control', 'out') },
  { name: 'large messages cut', weight: 3, inject: (ctx) => cutNodeLinks(ctx, 'nothing large from', 'large', 'out') },
  { name: 'bad network', weight: 8, inject: degradeNetwork },
  { name: 'garbled bytes', weight: 5, inject: corruptMessages },
  { name: 'disk stall', weight: 5, inject: stallOrSlowDown },
  { name: 'disk hangs', weight: 2, inject: (ctx) => stallDisk(ctx, pickNode(ctx), Infinity) },
  { name: 'write error', weight: 4, inject: failWrites },
  { name: 'full disk', weight: 5, inject: fillDisk },
  { name: 'index not writable', weight: 3, inject: failIndexWrites },
  { name: 'damaged log', weight: 7, inject: damageLog },
  { name: 'old entry damaged', weight: 8, inject: damageOldEntry },
  { name: 'damaged hard state', weight: 3, inject: damageHardState },
  { name: 'damaged index', weight: 6, inject: damageIndex },
  { name: 'clock jump', weight: 3, inject: jumpClock },
  { name: 'clock drift', weight: 2, inject: driftClock },
  { name: 'log lost', weight: 2, inject: loseLog },
  { name: 'hard state lost', weight: 1, inject: loseHardState },
  { name: 'hard state rolled back', weight: 1, inject: rollBackHardState },
  { name: 'disk replaced', weight: 2, inject: replaceDisk },
  { name: 'member added', weight: 5, inject: addMember },
  { name: 'member replaced', weight: 4, inject: replaceMember },
  { name: 'member removed', weight: 4, inject: removeMember },
];
