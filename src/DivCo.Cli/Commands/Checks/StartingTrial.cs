using System.CommandLine;
using DivCo.Api.V1;
using DivCo.Cli.Connection;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using Grpc.Core;

namespace DivCo.Cli.Commands;

/// <summary>The trial from which a command's sweep starts: the one in <c>start_from</c>, or the one that stands in the place of a sweep file.</summary>
internal static class StartingTrial
{
    /// <summary>Returns true for an argument such as <c>photos/3</c> or <c>photos@last</c>, unless a file or a folder has that name.</summary>
    public static bool IsAddress(string argument) =>
        CheckpointAddress.Parse(argument) is { } address and not { Trial: null, Step: null } && !Path.Exists(argument);

    /// <summary>Returns the draft of the <see cref="FinalSweep"/> for a trial.</summary>
    /// <exception cref="RpcException">There is no such trial.</exception>
    /// <exception cref="CommandException">The trial is a loop, or its code isn't trusted.</exception>
    public static async Task<SweepDraft> ReadDraftAsync(string address, ParseResult arguments, CancellationToken cancel)
    {
        using var sweeps = Connect(arguments, cancel);
        var source = await SourceSettings.FindAsync(sweeps, CheckpointAddress.ParseStart(address)!);
        if (TrainingWay.Of(source.Resolved) != TrainingWay.BuiltIn)
        {
            throw new CommandException(
                ExitCode.Usage,
                $"{source.Trial.Id} has trained your own loop, and only a built-in task can start from a trial; "
                    + "call divco.run with its parameters as arguments=, and with more steps or epochs"
            );
        }

        var spec = FinalSweep.Create(source, address);
        RequireTrust(spec, source, arguments);
        if (sweeps.Folder is not null)
        {
            StoredImages.Locate(spec, new(source.Sweep.Status.Results), source.Sweep.Spec, keepsUploads: false);
        }

        return SweepDraft.Empty.Change(FieldChanges.ParseFile(SweepDocument.Write(spec)));
    }

    /// <summary>Returns the settings of the trial in <c>start_from</c>. Null if there is none; a later check reports one that is missing.</summary>
    /// <exception cref="RpcException">The cluster that is to train the sweep doesn't answer.</exception>
    /// <exception cref="CommandException">The sweep would inherit arguments that aren't trusted.</exception>
    public static async Task<SourceSettings?> FindAsync(
        SweepDraft draft,
        ParseResult arguments,
        CancellationToken cancel
    )
    {
        if (!draft.IsGiven("start_from"))
        {
            return null;
        }

        try
        {
            var given = draft.Resolve().Spec;
            using var sweeps = Connect(arguments, cancel);
            var source = await SourceSettings.TryFindAsync(sweeps, given);
            if (source is not null)
            {
                RequireTrust(Inheritance.SelectArguments(OpenFields.FillNew(given, source)), source, arguments);
            }

            return source;
        }
        catch (RpcException) when (arguments.CommandResult.Command.Name == "validate")
        {
            return null; // StartCheck reports it, together with the other errors
        }
    }

    /// <summary><c>divco run</c> always trains in its results folder, even if a server is set.</summary>
    private static ClusterConnection Connect(ParseResult arguments, CancellationToken cancel) =>
        arguments.CommandResult.Command.Name == "run"
            ? RunOptions.Read(arguments, stored: null).OpenResults(cancel)
            : NearestServer.Connect(arguments, cancel);

    private static void RequireTrust(SweepSpec stored, SourceSettings source, ParseResult arguments)
    {
        if (CodeInput.List(stored).Any())
        {
            var folder = new SweepFolder(source.Sweep.Status.Results);
            SweepTrust.Require(stored, folder, folder.Root, arguments.GetValue(Arguments.TrustCode));
        }
    }
}
