using DivCo.Api.V1;
using DivCo.Cli.Connection;
using DivCo.Cli.Output;
using DivCo.Cluster.Trials;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using DivCo.Workers;
using Google.Protobuf;
using Google.Protobuf.WellKnownTypes;
using Grpc.Core;

namespace DivCo.Cli.LocalCluster;

/// <summary>The sweep that a command starts or continues, on its own servers or on a cluster.</summary>
/// <param name="Call">Null if the command compares nothing, because it only resumes or extends the sweep.</param>
internal sealed record ChosenSweep(string Id, ResolvedSpec Resolved, SweepCall? Call)
{
    private const int Attempts = 4;

    /// <summary>The spec to submit, without defaults.</summary>
    public SweepSpec Spec => Resolved.Given;

    /// <summary>The sweep's result. Null unless a server would have nothing to do for this call.</summary>
    public Sweep? Finished { get; init; }

    /// <summary>The time at which the sweep was submitted, if it goes on after a change. Otherwise null.</summary>
    public Timestamp? Continues { get; init; }

    /// <summary>The recomputed step that <c>start_from</c> names. Null if the sweep needs none.</summary>
    public WrittenCheckpoint? Source { get; init; }

    /// <summary>True if trials may continue although they get other bits than before.</summary>
    public bool IsInexact { get; init; }

    /// <summary>True to trust the arguments and the stored files of the sweep that continues.</summary>
    public bool TrustsCode { get; init; }

    /// <summary>Submits the sweep, and resumes it if it was stopped or has failed. Repeating that changes nothing.</summary>
    /// <param name="uploaded">The spec with the names under which the server has its files.</param>
    public async Task<Sweep> StartAsync(
        ClusterConnection server,
        SweepSpec uploaded,
        Terminal terminal,
        CancellationToken cancel
    )
    {
        if (PythonStepFields.ListSteps(uploaded).Any())
        {
            // The user lets this cluster run the step, and so trusts the states that it trains.
            var access = await server.Cluster.GetAccessAsync(new(), server.Deadline);
            Trust.TryAddForUser(CodeInput.ForSigner(access.Signer));
        }

        var request = new SubmitRequest
        {
            Spec = uploaded,
            Id = Id,
            Call = ByteString.CopyFrom(Call?.Encode() ?? []),
            Continues = Continues,
            Inexact = IsInexact,
            TrustCode = TrustsCode,
            SourceManifest = await new Transfer(server, terminal, cancel).UploadSourceAsync(Source),
        };
        var present = Continues is null ? null : await server.GetSweepAsync(Id, cancellationToken: cancel);
        if (present is not null && present.Status.SubmittedAt.Equals(Continues))
        {
            await StopAsync(server, Id, terminal, cancel);
        }

        var sweep = await server.Sweeps.SubmitAsync(request, server.CheckDeadline);

        // The command has already shown the warnings about the settings, with their places in the file.
        var shown = SweepSpecRules.Warnings(Resolved).Select(warning => $"{warning}").ToHashSet();
        var notice = string.Join('\n', sweep.SubmitNotice.Split('\n').Where(line => !shown.Contains(line)));
        if (notice != "")
        {
            terminal.WriteNotice(notice);
        }

        if (sweep.Status.State == State.Stopping)
        {
            terminal.WriteInfo($"{Id} is still stopping; it continues when it has stopped");
            sweep = await WaitUntilStoppedAsync(server, sweep, cancel);
        }

        var isHalted = sweep.Status.State is State.Stopped or State.Failed && !sweep.Status.HasDiverged();
        var needsPermission = IsInexact && sweep.Status is { State: State.Running, ChecksKeptTrials: false };
        return isHalted || needsPermission
            ? await server.Sweeps.ResumeAsync(new() { Id = Id, Inexact = IsInexact }, server.Deadline)
            : sweep;
    }

    /// <summary>Starts the sweep on a server of this command, which reads the images where they are.</summary>
    /// <exception cref="CommandException">The server is too busy to answer.</exception>
    public async Task<Sweep> StartHereAsync(ClusterConnection server, Terminal terminal, CancellationToken cancel)
    {
        for (var attempt = 1; ; attempt++)
        {
            try
            {
                var uploaded = await new Transfer(server, terminal, cancel).Sweeps.SendModulesAsync(Spec);
                return await StartAsync(server, uploaded, terminal, cancel);
            }
            catch (RpcException slow) when (RpcFailure.IsUnreachable(slow) && !cancel.IsCancellationRequested)
            {
                if (attempt >= Attempts)
                {
                    throw new CommandException(
                        ExitCode.Unreachable,
                        $"the server of this run does not answer ({RpcFailure.Reason(slow)}), because this machine is too busy; repeat the call later"
                    );
                }

                terminal.WriteInfo("the server doesn't answer yet, because this machine is busy; retrying");
            }
        }
    }

    /// <summary>Stops a sweep unless it has ended, and waits until its trials can be kept.</summary>
    public static async Task StopAsync(ClusterConnection server, string id, Terminal terminal, CancellationToken cancel)
    {
        if (!(await server.GetSweepAsync(id, cancellationToken: cancel)).HasEnded())
        {
            terminal.WriteNotice($"stopping {id}, whose trials save checkpoints first");
            await WaitUntilStoppedAsync(server, await server.StopAsync(id, cancel), cancel);
        }
    }

    private static async Task<Sweep> WaitUntilStoppedAsync(
        ClusterConnection server,
        Sweep sweep,
        CancellationToken cancel
    )
    {
        using var deadline = CancellationTokenSource.CreateLinkedTokenSource(cancel);
        deadline.CancelAfter(ServerGroup.StopTimeout);
        try
        {
            var follower = new SweepFollower(
                sweep.Id,
                () => [server.Address],
                server.Credentials,
                ServerGroup.StopTimeout,
                TimeProvider.System
            );
            return await follower.FollowAsync(deadline.Token).LastAsync(deadline.Token);
        }
        catch (Exception late)
            when (deadline.IsCancellationRequested && late is OperationCanceledException or RpcException)
        {
            cancel.ThrowIfCancellationRequested();
            throw new CommandException(
                ExitCode.Failed,
                $"{sweep.Id} did not stop within {ServerGroup.StopTimeout.TotalMinutes} minutes; repeat the call to keep waiting"
            );
        }
    }
}
