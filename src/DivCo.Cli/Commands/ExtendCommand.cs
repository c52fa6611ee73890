using System.CommandLine;
using DivCo.Api.V1;
using DivCo.Cli.Connection;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Cli.Commands;

/// <summary><c>divco extend</c>: continues a sweep with more trials, other limits or a changed sweep file.</summary>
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
        "Change a limit or the priority, such as limits.max_hours=8 or resources.priority=1; can be repeated"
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
        };
        if (changed.Resources is { HasPriority: true } resources)
        {
            request.Priority = resources.Priority;
        }

        ResolvedSpec? asked = null;
        if (arguments.GetValue(File) is { } path)
        {
            var file = await CodePacker.ReadAsync(path, arguments, terminal, cancel);
            asked = SpecInput.Read(file, terminal);
        }
        else if (request is { MoreTrials: 0, Confirm: false, Limits: null, HasPriority: false })
        {
            throw new CommandException(
                ExitCode.Usage,
                "nothing to change; give --trials 50, --set limits.max_hours=8 or a changed sweep file"
            );
        }

        using var connection = NearestServer.Connect(arguments, cancel);
        if (asked is { Given: var given } && (TrainingWay.Of(given) == TrainingWay.Python || EpochFields.AreSet(given)))
        {
            var stored = await connection.GetSweepAsync(request.Id!, cancellationToken: cancel);
            asked = ResolvedSpec.Of(KeepFindings(given, stored.Spec));
        }

        if (connection.Folder is not null)
        {
            var before = await connection.GetSweepAsync(request.Id!, cancellationToken: cancel);
            var amendment = new SweepAmendment(before, Plan(asked?.Complete ?? before.Spec, request), SendAsync);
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
                request.Spec = await SweepUpload.SendAsync(server, asked, terminal, cancel);
            }

            return await server.Sweeps.ExtendAsync(request, server.CheckDeadline);
        }
    }

    /// <summary>Completes a changed sweep file with what the check of the sweep's start has found.</summary>
    public static SweepSpec KeepFindings(SweepSpec asked, SweepSpec stored)
    {
        var spec = CheckpointSteps.Fill(asked, stored.Trial.Checkpoint?.Every).Clone();
        spec.Trial ??= new();
        spec.Trial.Loader ??= stored.Trial.Loader;
        return spec;
    }

    private static ResolvedSpec Plan(SweepSpec complete, ExtendRequest request)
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
            if (field is not ("limits" or PriorityField) && !field.StartsWith("limits.", StringComparison.Ordinal))
            {
                errors.Add(
                    $"{start}: extend only sets the fields of limits, and {PriorityField}; for another search, give a changed sweep file; "
                        + "for more steps or epochs, run the sweep again with --resume"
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
