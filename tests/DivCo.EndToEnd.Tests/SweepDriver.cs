using DivCo.Api.V1;
using Grpc.Core;

namespace DivCo.EndToEnd.Tests;

/// <summary>A sweep of a scenario. To get the sweep's state, the tests ask any server that answers.</summary>
internal sealed class SweepDriver(Scenario scenario, string id)
{
    private static readonly TimeSpan CallDeadline = TimeSpan.FromSeconds(10);

    public string Id => id;

    /// <summary>Returns the current state. Null if no server answers, such as right after a kill.</summary>
    public Task<Sweep?> TryGet() =>
        CallAnyServer(
            async (calls, deadline) =>
            {
                var cancel = TestContext.Current.CancellationToken;
                using var call = new SweepService.SweepServiceClient(calls).GetWhole(
                    new() { Id = id },
                    deadline: deadline,
                    cancellationToken: cancel
                );
                var sweep = new Sweep();
                await foreach (var part in call.ResponseStream.ReadAllAsync(cancel))
                {
                    sweep.MergeFrom(part);
                }

                return sweep;
            }
        );

    /// <summary>Returns the checkpoints of a trial, oldest first.</summary>
    public async Task<IReadOnlyList<Checkpoint>> ListCheckpoints(int trial = 0) =>
        (
            await CallAnyServer(
                (calls, deadline) =>
                    new CheckpointService.CheckpointServiceClient(calls)
                        .ListAsync(
                            new ListCheckpointsRequest { TrialId = $"{id}/{trial}" },
                            deadline: deadline,
                            cancellationToken: TestContext.Current.CancellationToken
                        )
                        .ResponseAsync
            ) ?? throw new InvalidOperationException("No server could list the checkpoints.")
        ).Checkpoints;

    /// <summary>Waits until the sweep has the wanted state.</summary>
    public async Task<Sweep> WaitUntil(string what, Func<Sweep, bool> wanted, TimeSpan? within = null)
    {
        Sweep? last = null;
        return await Deadline.Until(
            $"sweep {id} to {what}",
            async () => (last = await TryGet() ?? last) is { } sweep && wanted(sweep) ? sweep : null,
            within ?? Deadline.Training,
            () => $"It was: {last}"
        );
    }

    /// <summary>Waits until a trial has reached a step.</summary>
    public Task<Sweep> WaitForStep(int step, int trial = 0) =>
        WaitUntil($"reach step {step} in trial {trial}", sweep =>
            sweep.Status.Trials.Any(it => it.Id == $"{id}/{trial}" && it.Step >= step)
        );

    /// <summary>Waits until a trial has a durable checkpoint of the given step or a later one.</summary>
    public Task<Sweep> WaitForCheckpoint(int step, int trial = 0) =>
        WaitUntil($"have a checkpoint of step {step} in trial {trial}", sweep =>
            sweep.Status.Trials.Any(it => it.Id == $"{id}/{trial}" && it.Checkpoint?.Step >= step)
        );

    /// <summary>Waits until the only trial has trained some steps on this many devices, in a later quorum than <paramref name="after"/>.</summary>
    public async Task<Trial> WaitForQuorum(int devices, Trial? after = null)
    {
        var formed = await WaitUntil($"train on {devices} devices", sweep =>
            sweep.Status.Trials is [{ State: State.Running } trial]
            && trial.Devices.Count == devices
            && trial.Epoch > (after?.Epoch ?? 0)
        );
        return (await WaitForStep(formed.Status.Trials[0].Step + 5)).Status.Trials[0];
    }

    public Task<Sweep> WaitForSuccess() => WaitForEnd(State.Succeeded);

    public Task<Sweep> WaitForEnd(State state) =>
        WaitUntil($"end as {state}", sweep =>
            sweep.Status.State == state
            || (
                sweep.Status.State is State.Succeeded or State.Failed or State.Stopped
                    ? throw new InvalidOperationException($"The sweep ended in another state: {sweep}")
                    : false
            )
        );

    /// <summary>Stops the sweep and waits until it has ended. Before that, its trials save a checkpoint.</summary>
    public async Task<Sweep> Stop()
    {
        (await scenario.Run("stop", id)).MustSucceed();
        return await WaitForEnd(State.Stopped);
    }

    /// <summary>Resumes the sweep from its last checkpoint.</summary>
    public async Task Resume() => (await scenario.Run("resume", id)).MustSucceed();

    private async Task<T?> CallAnyServer<T>(Func<CallInvoker, DateTime, Task<T>> call)
        where T : class
    {
        foreach (var server in scenario.Servers.Where(server => server.IsServing))
        {
            try
            {
                return await call(server.Calls, TimeProvider.System.GetUtcNow().UtcDateTime + CallDeadline);
            }
            catch (RpcException failed)
                when (failed.StatusCode is StatusCode.Unavailable or StatusCode.DeadlineExceeded)
            {
                // Ask the next server.
            }
        }

        return null;
    }
}
