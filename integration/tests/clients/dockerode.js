// Streams of dockerode, and the calls with which CapRover installs itself and deploys an application.
const assert = require('node:assert/strict');
const { PassThrough } = require('node:stream');
const { text } = require('node:stream/consumers');
const { setTimeout: pause } = require('node:timers/promises');
const Docker = require('dockerode');

const PATIENCE = process.env.PATIENCE * 1000;
const MANAGER = `${process.env.NODE}:2377`;
const Image = 'web:1';
const nodes = ['n1', 'n2', 'n3'].map((name) => new Docker({ socketPath: `${name}.sock`, version: 'v1.43' }));
const [docker, ...workers] = nodes;

async function eventually(check) {
  for (const deadline = Date.now() + PATIENCE; ; await pause(100)) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
  }
}

// Standard output and standard error of a multiplexed stream.
function outputs(stream) {
  const both = [new PassThrough(), new PassThrough()];
  docker.modem.demuxStream(stream, ...both);
  stream.on('end', () => both.forEach((one) => one.end()));
  return Promise.all(both.map(text));
}

// As CapRover does: the inspected specification goes back, with the version in it.
async function update(service, change) {
  const { Spec, Version } = await service.inspect();
  change(Spec);
  await service.update({ ...Spec, version: Version.Index, authconfig: {} });
}

function running(name, count, Env) {
  return eventually(async () => {
    const tasks = await docker.listTasks({ filters: { service: [name], 'desired-state': ['running'] } });
    const states = tasks.map((task) => [task.Status.State, task.Spec.ContainerSpec.Env]);
    assert.deepEqual(states, Array(count).fill(['running', Env]));
    return tasks;
  });
}

async function caproverMakesItsCluster() {
  const id = await docker.swarmInit({ ListenAddr: '0.0.0.0:2377', AdvertiseAddr: MANAGER, ForceNewCluster: false });
  assert.equal((await docker.getNode(id).inspect()).Spec.Role, 'manager');
  const JoinToken = (await docker.swarmInspect()).JoinTokens.Worker;
  for (const worker of workers) await worker.swarmJoin({ ListenAddr: '0.0.0.0:2377', RemoteAddrs: [MANAGER], JoinToken });
  for (const node of nodes) assert.match(await text(await node.loadImage('web.tar')), /Loaded image: web:1/);
  await eventually(async () => {
    const listed = await docker.listNodes();
    assert.deepEqual(listed.map((node) => node.Status.State), ['ready', 'ready', 'ready']);
    assert.deepEqual(listed.filter((node) => node.ManagerStatus?.Leader).map((node) => node.ID), [id]);
    for (const { Description: { Platform, Resources, Engine }, Status } of listed) {
      const shown = [Status.Addr, Platform.OS, Platform.Architecture, Resources.NanoCPUs, Resources.MemoryBytes, Engine.EngineVersion];
      assert.ok(shown.every(Boolean), `a node is described as ${shown}`);
    }
  });
}

async function caproverDeploysAnApplication() {
  const [Name, network] = ['srv-captain--app', 'captain-overlay-network'];
  await assert.rejects(docker.getNetwork(network).inspect(), { statusCode: 404 });
  await docker.createNetwork({ Name: network, CheckDuplicate: true, Driver: 'overlay', Attachable: true });
  await docker.createSecret({ Name: 'captain-salt', Data: btoa('salt') });
  const [secret] = await docker.listSecrets({ filters: { name: ['captain-salt'] } });

  const service = docker.getService(Name);
  await assert.rejects(service.inspect(), { statusCode: 404 });
  await docker.createService({
    name: Name,
    TaskTemplate: {
      ContainerSpec: { Image, Env: ['V=1'], StopSignal: 'SIGKILL' },
      Resources: {},
      Placement: { Constraints: [`node.id == ${(await docker.info()).Swarm.NodeID}`] },
      LogDriver: { Name: 'json-file', Options: { 'max-size': '512m' } },
    },
    EndpointSpec: { Ports: [{ Protocol: 'tcp', TargetPort: 8080, PublishedPort: 80, PublishMode: 'host' }] },
  });
  await running(Name, 1, ['V=1']);

  await update(service, (spec) => {
    Object.assign(spec.TaskTemplate.ContainerSpec, {
      Env: ['V=2'],
      Command: ['sh', '-c', 'echo deployed; exec httpd -f -p 8080 -h /www'],
      Labels: { randomLabelForceUpdate: 'a' },
      Mounts: [{ Source: 'captain--data', Target: '/data', Type: 'volume', ReadOnly: false, Consistency: 'default' }],
      Secrets: [{ File: { Name: 'salt', UID: '0', GID: '0', Mode: 292 }, SecretID: secret.ID, SecretName: secret.Spec.Name }],
    });
    spec.TaskTemplate.Networks = [{ Target: network }];
    spec.EndpointSpec.Ports = ['tcp', 'udp'].map((Protocol) => ({ Protocol, TargetPort: 8080, PublishedPort: 8080 }));
    spec.UpdateConfig = { Order: 'stop-first' };
    spec.Mode.Replicated.Replicas = 2;
  });
  const [task] = await running(Name, 2, ['V=2']);
  const container = docker.getContainer(task.Status.ContainerStatus.ContainerID);
  const exec = await container.exec({ Cmd: ['cat', '/run/secrets/salt'], AttachStdout: true, AttachStderr: true, Tty: true });
  assert.equal(await text(await exec.start({ Detach: false, Tty: true })), 'salt');
  await eventually(async () => {
    const logs = await service.logs({ tail: 500, follow: false, timestamps: true, stdout: true, stderr: true });
    assert.match(logs.toString(), /\d{4}-\S+Z deployed\n/);
  });
  // This is how nginx is told to reload.
  await container.kill({ signal: 'HUP' });
  await assert.rejects(docker.getVolume('captain--data').remove(), { statusCode: 409 });
  await docker.pruneContainers();
  assert.equal((await container.inspect()).State.Running, true);

  await docker.getImage(Image).tag({ repo: 'img-captain-app', tag: '1' });
  assert.deepEqual(await docker.getImage('img-captain-app:1').remove(), [{ Untagged: 'img-captain-app:1' }]);
}

async function hijackedStreamIsHalfClosed() {
  const events = await docker.getEvents({ filters: { container: ['counter'], event: ['die'] } });
  const streams = { AttachStdin: true, AttachStdout: true, AttachStderr: true, OpenStdin: true, StdinOnce: true };
  const container = await docker.createContainer({ name: 'counter', Image, Cmd: ['sh', '-c', 'wc -c; echo end >&2; exit 4'], ...streams });
  const stream = await container.attach({ hijack: true, stream: true, stdin: true, stdout: true, stderr: true });
  const printed = outputs(stream);
  await container.start();
  stream.end(Buffer.alloc(500000));
  assert.deepEqual(await printed, ['500000\n', 'end\n']);
  assert.equal((await container.wait()).StatusCode, 4);
  for await (const event of events) return assert.equal(JSON.parse(event).Actor.Attributes.exitCode, '4');
  assert.fail('the events ended without one for the container');
}

async function runPrintsAndRemoves() {
  const output = new PassThrough();
  const [result, container] = await docker.run(Image, ['echo', 'hello'], output);
  assert.deepEqual([result.StatusCode, await text(output)], [0, 'hello\r\n']);
  await container.remove();
}

(async () => {
  for (const trial of [caproverMakesItsCluster, caproverDeploysAnApplication, hijackedStreamIsHalfClosed, runPrintsAndRemoves]) {
    console.error(trial.name);
    const watchdog = setTimeout(() => assert.fail(`${trial.name} hangs`), 2 * PATIENCE);
    await trial();
    clearTimeout(watchdog);
  }
  process.exit();
})();
