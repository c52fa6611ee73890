using System.CommandLine;
using DivCo.Api.V1;
using DivCo.Cli.Connection;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Formats;
using DivCo.Submit.Spec;
using DivCo.Sweeps.Settings;

namespace DivCo.Cli.Commands;

/// <summary><c>divco extend</c>: continues a sweep with more trials or steps, other limits or a changed sweep file.</summary>
internal static class ExtendCommand
{
    private const string PriorityField = "resources.priority";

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
    public static readonly Option<string[]> Set = Arguments.Assignments(
        "Change the steps, the epochs, a limit or the priority, such as steps=4000 or limits.max_hours=8; can be repeated"
    );

    public static async Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var changed = ReadChanges(arguments.GetValue(Set) ?? []);
        var request = new ExtendRequest
        {
            Id = arguments.GetValue(Arguments.Sweep),
            MoreTrials = arguments.GetValue(Trials),
            Confirm = arguments.GetValue(Arguments.Confirm),
            Limits = changed.Limits,
            Inexact = arguments.GetValue(Arguments.Inexact),
        };
        if (changed.Resources is { HasPriority: true } resources)
        {
            request.Priority = resources.Priority;
        }

        if (changed.Trial is { HasSteps: true })
        {
            request.Steps = changed.Trial.Steps;
        }

        if (changed.Trial is { HasEpochs: true })
        {
            request.Epochs = changed.Trial.Epochs;
        }

        ResolvedSpec? asked = null;
        if (arguments.GetValue(File) is { } path)
        {
            var file = await CodePacker.ReadAsync(path, arguments, cancel);
            asked = SpecInput.Read(file, terminal);
        }
        else if (
            request is { MoreTrials: 0, Confirm: false, Limits: null, HasPriority: false }
            && changed.Trial is null
        )
        {
            throw new CommandException(
                ExitCode.Usage,
                "nothing to change; give --trials 50, --set limits.max_hours=8 or a changed sweep file"
            );
        }

        using var connection = NearestServer.Connect(arguments, cancel);
        var before = await connection.GetSweepAsync(request.Id!, cancellationToken: cancel);
        if (asked is not null)
        {
            asked = ResolvedSpec.Of(StoredChoices.Keep(asked.Given, before.Spec));
        }

        if (connection.Folder is not null)
        {
            // Like divco run, a command that trains by itself finishes the whole sweep.
            request.Resume = before.Status.State is State.Stopped or State.Interrupted;
            var amendment = new SweepAmendment(
                before,
                EstimateSpec(asked?.Complete ?? before.Spec, request),
                SendAsync
            );
            return await RunCommand.TrainAsync(arguments, amendment, terminal, cancel);
        }

        SweepAmendment.MentionUnusedDevices(arguments, terminal);
        var sweep = await SendAsync(connection);
        if (sweep.SubmitNotice != "")
        {
            terminal.WriteNotice(sweep.SubmitNotice);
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
            if (asked is not null)
            {
                request.Spec = await CheckedUpload.SendAsync(server, asked, terminal, cancel);
            }

            var plan = await server.Sweeps.PlanExtensionAsync(request, server.CheckDeadline);
            terminal.WriteInfo($"extending {request.Id}: {string.Join(' ', plan.Effects)}");
            if (plan.NeedsStop)
            {
                await ChosenSweep.StopAsync(server, request.Id!, terminal, cancel);
            }

            return await server.Sweeps.ExtendAsync(request, server.CheckDeadline);
        }
    }

    /// <summary>Returns a spec with the limits for which this command has to start servers.</summary>
    private static ResolvedSpec EstimateSpec(SweepSpec complete, ExtendRequest request)
    {
        var planned = complete.Clone();
        planned.Confirm |= request.Confirm;
        planned.Limits.MergeFrom(request.Limits ?? new Limits());
        planned.Limits.MaxTrials += request.MoreTrials;
        return ResolvedSpec.Of(planned);
    }

    /// <summary>Returns a spec that has only the fields of <c>--set</c>. The server checks their ranges.</summary>
    /// <exception cref="CommandException">A field is unknown or needs a sweep file, or its value has the wrong type.</exception>
    private static SweepSpec ReadChanges(string[] assignments)
    {
        var spec = new SweepSpec();
        List<string> errors = [];
        foreach (var assignment in assignments)
        {
            var field = assignment.Split('=')[0];
            var start = $"--set {Violation.Shorten(assignment)}";
            var isLength = field is "steps" or "epochs" or "trial.steps" or "trial.epochs";
            if (
                !isLength
                && field is not ("limits" or PriorityField)
                && !field.StartsWith("limits.", StringComparison.Ordinal)
            )
            {
                errors.Add(
                    $"{start}: extend only sets steps, epochs, the fields of limits, and {PriorityField}; for another search, give a changed sweep file"
                );
                continue;
            }

            List<Finding> findings = [];
            var part = new SweepSpec();
            new SpecReader(findings).Read(part, FieldChanges.Parse([assignment]).At("spec")!, "");
            errors.AddRange(findings.Select(finding => $"{start}: {finding.Description}"));
            spec.MergeFrom(part);
        }

        return errors.Count == 0 ? spec : throw new CommandException(ExitCode.Usage, [.. errors]);
    }
}
