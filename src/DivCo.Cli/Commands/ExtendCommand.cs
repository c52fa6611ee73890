using System.CommandLine;
using DivCo.Cli.Connection;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Settings;

namespace DivCo.Cli.Commands;

/// <summary><c>divco extend</c>: continues a sweep with more trials, other limits or a changed sweep file.</summary>
internal static class ExtendCommand
{
    public static readonly Argument<string?> File = new("file")
    {
        Description = "Changed sweep file (default: the sweep's current spec)",
        Arity = ArgumentArity.ZeroOrOne,
    };

    public static readonly Option<int> Trials = Arguments.Count(
        "--trials",
        "Number of trials to add",
        SweepLimits.MaxTrials
    );
    public static readonly Option<bool> Confirm = new("--confirm")
    {
        Description = "Train the best settings again with other seeds, to see whether the winner's lead is real",
    };
    public static readonly Option<int> Concurrent = Arguments.Count(
        "--concurrent",
        "New limit on trials that train at the same time",
        SweepLimits.MaxConcurrent
    );
    public static readonly Option<double?> Hours = Arguments.Number<double>(
        "--hours",
        "New limit on the sweep's total hours",
        "hours",
        0,
        SweepLimits.MaxHours
    );
    public static readonly Option<double?> TrialHours = Arguments.Number<double>(
        "--trial-hours",
        "New limit on each trial's total hours",
        "hours",
        0,
        SweepLimits.MaxHours
    );
    public static readonly Option<int?> Priority = Arguments.Number(
        "--priority",
        "Priority of the sweep; trials with a lower one pause for it (default: 0)",
        "number",
        -SweepLimits.MaxPriority,
        SweepLimits.MaxPriority
    );

    public static async Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var request = new ExtendRequest
        {
            Id = arguments.GetValue(Arguments.Sweep),
            MoreTrials = arguments.GetValue(Trials),
            Confirm = arguments.GetValue(Confirm),
        };
        if (arguments.GetValue(Priority) is { } priority)
        {
            request.Priority = priority;
        }

        request.Limits = ReadLimits(arguments);
        if (arguments.GetValue(File) is { } path)
        {
            var file = await CodePacker.ReadAsync(path, arguments, terminal, cancel);
            request.Spec = SpecInput.Read(file, terminal);
        }
        else if (request is { MoreTrials: 0, Confirm: false, Limits: null, HasPriority: false })
        {
            throw new CommandException(
                ExitCode.Usage,
                "nothing to change; give --trials 50, another limit or a changed sweep file"
            );
        }

        using var connection = NearestServer.Connect(arguments, cancel);
        if (request.Spec is not null && CheckpointSteps.DependOnStep(request.Spec))
        {
            var stored = (await connection.GetSweep(request.Id!)).Spec;
            request.Spec = CheckpointSteps.Fill(request.Spec, stored.Trial.Checkpoint?.Every);
        }

        if (connection.Folder is not null)
        {
            var before = await connection.GetSweep(request.Id!);
            return await new SweepAmendment(before, Plan(before.Spec, request), SendAsync).TrainAsync(
                arguments,
                terminal,
                cancel
            );
        }

        SweepAmendment.MentionUnusedDevices(arguments, terminal);
        var sweep = await SendAsync(connection);
        if (sweep.SubmitRemark != "")
        {
            terminal.WriteRemark(sweep.SubmitRemark);
        }

        var limits =
            from field in Limits.Descriptor.Fields.InDeclarationOrder()
            where field.Accessor.HasValue(sweep.Spec.Limits)
            select $"{field.Name}: {field.Accessor.GetValue(sweep.Spec.Limits)}";
        terminal.WriteResult(
            sweep,
            Display.FormatState(sweep),
            $"limits: {{{string.Join(", ", limits)}}}; priority: {sweep.Spec.Resources.Priority}"
        );
        return ExitCode.Ok;

        async Task<Sweep> SendAsync(ClusterConnection server)
        {
            if (request.Spec is not null)
            {
                request.Spec = await SweepUpload.SendAsync(server, request.Spec, terminal, cancel);
            }

            return await server.Sweeps.ExtendAsync(request, server.CheckDeadline);
        }
    }

    private static SweepSpec Plan(SweepSpec stored, ExtendRequest request)
    {
        var asked = (request.Spec ?? stored).Clone();
        asked.Confirm ??= request.Confirm ? new() : null;
        var planned = DeviceAssignment.Complete(asked);
        planned.Limits.MergeFrom(request.Limits ?? new Limits());
        planned.Limits.MaxTrials += request.MoreTrials;
        return planned;
    }

    /// <returns>Null if the command line changes no limit.</returns>
    private static Limits? ReadLimits(ParseResult arguments)
    {
        var limits = new Limits();
        if (arguments.GetValue(Concurrent) is > 0 and var concurrent)
        {
            limits.MaxConcurrent = concurrent;
        }

        if (arguments.GetValue(Hours) is { } hours)
        {
            limits.MaxHours = hours;
        }

        if (arguments.GetValue(TrialHours) is { } trialHours)
        {
            limits.MaxTrialHours = trialHours;
        }

        return limits.Equals(new Limits()) ? null : limits;
    }
}
