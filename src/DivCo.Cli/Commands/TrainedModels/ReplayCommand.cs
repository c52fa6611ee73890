using System.CommandLine;
using DivCo.Children;
using DivCo.Cli.Connection;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Engine.Training;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using DivCo.Workers;

namespace DivCo.Cli.Commands;

/// <summary><c>divco replay</c>: records one step of a Python step in a child, so that <c>Trial.replay</c> can run it in the user's process.</summary>
internal static class ReplayCommand
{
    public static async Task RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var id = TrialId.Parse(arguments.GetValue(Arguments.Trial)!);
        var step = arguments.GetValue(Arguments.Step);
        using var connection = NearestServer.Connect(arguments, cancel);
        using var trial = await OfflineTrial.OpenAsync(connection, id, arguments, terminal, cancel);
        var spec = await trial.ReadSpecAsync();
        var required = new RequiredWay(
            TrainingWay.Python,
            $"{id} trains a built-in task, which is compiled into divco, so there is no Python code to replay; "
                + $"trial.batch({step}) returns the step's examples, trial.export(folder, at_step={step - 1}) writes the networks before it "
                + $"for PyTorch, and divco why {id} explains a NaN"
        );
        required.Check(TrainingWay.Of(spec));
        trial.RequireTrained(spec, step, allowsStart: false);
        var recording = new StepRecording(OfflineCheckpoint.CreateOutputFolder(arguments, "replay"));
        var before = await AnyStep.OpenAsync(trial, step - 1);

        // The user sees the step anyway, so a difference only means that nobody knows the trial's bits.
        var differences = new Differences(refusal: null);
        if (before.Manifest.Approximation is { } approximation)
        {
            differences.Add(approximation);
        }

        await AnyStep.ComputeAsync(trial, spec, before.Manifest, differences, begin: () => { }, Record, recording);
        if (trial.Reports.All(report => report.Step < step))
        {
            differences.Add("it has ended without a report of this step or a later one");
        }

        terminal.WriteResult(
            new
            {
                messages = recording.Messages,
                result = recording.Result,
                difference = differences.First,
                variables = StepRecording.Variables.Select(one => new { name = one.Key, value = one.Value }),
            },
            $"recorded step {step} of {id}; to run it, call Trial.replay in Python"
        );

        bool Record(Recomputation recomputation)
        {
            recomputation.Load(before);
            LoopHalf.RecordStep(recomputation, recording);
            return true;
        }
    }
}
