using System.CommandLine;
using DivCo.Api.V1;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Formats;
using DivCo.Images.Folders;
using DivCo.Submit.Spec;
using DivCo.Sweeps.Settings;
using DivCo.Workers;

namespace DivCo.Cli.Commands;

/// <summary><c>divco validate</c>: checks a sweep file, its images, its step and its metrics.</summary>
internal static class ValidateCommand
{
    /// <summary>Memory from which on the estimate is shown. Smaller trials fit on any device.</summary>
    private const long NotableBytes = 512 << 20;

    public static readonly Option<bool> Preview = new("--preview")
    {
        Description = "Write a picture of the first training images or pairs to SWEEP-preview.png",
    };

    public static async Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        using var snapshot = new FolderSnapshot();
        var written = (await SweepSource.OpenAsync(arguments, terminal, cancel)).Resolve();
        var check = new CodeCheck(terminal, cancel)
        {
            Devices = arguments.GetValue(Arguments.OneDevice) ?? DeviceChoice.All,
            IsThorough = true,
            Results = arguments.GetValue(Arguments.Results),
        };
        var tested = await check.RunAsync(written);
        tested = tested.With(tested.Refusals, []);
        var (estimated, memory) = EstimateMemory(Probe(tested));
        var (file, start) = await StartCheck.RunAsync(estimated, arguments, terminal, cancel);
        if (!terminal.Json)
        {
            SpecInput.WriteFindings(file, terminal);
        }

        // Check the images even if the code has errors, to show all errors at once.
        var preview = arguments.GetValue(Preview) ? Path.GetFullPath($"{file.Spec.Name}-preview.png") : null;
        var (imageCheckCode, images) = written.HasUsableDataset
            ? await DataCheck.RunAsync(
                written.Resolved,
                terminal,
                cancel,
                preview,
                withNamed: !SpecInput.NamesOtherMachine(arguments),
                withDetails: true
            )
            : (ExitCode.Usage, null);
        var code = file.Errors.Count == 0 ? imageCheckCode : ExitCode.Usage;
        var complete = code == ExitCode.Ok ? DeviceAssignment.Complete(file.Resolved) : null;
        if (terminal.Json)
        {
            // The error messages so far are about images, so their field is trial.dataset.
            var ofImages = terminal.ErrorMessages.Select(message => new Violation("trial.dataset", message));
            terminal.WriteJson(
                new
                {
                    valid = code == ExitCode.Ok,
                    errors = file.With(ofImages, []).Errors.Take(SweepLimits.MaxErrors).Select(ToJson),
                    warnings = file.Warnings.Select(ToJson),
                    spec = complete is null ? null : JsonOutput.ToJson(complete),
                    data = images,
                    start,
                    step = file.StepSummary,
                    least_memory_bytes = memory is null
                        ? null
                        : new
                        {
                            cpu = memory.CpuBytes,
                            gpu = memory.GpuBytes,
                            host_of_gpu = memory.HostBytes,
                        },
                }
            );
            return code;
        }

        if (complete is null)
        {
            return code;
        }

        if (start is not null)
        {
            terminal.Out.WriteLine(start);
        }

        if (memory?.CpuBytes >= NotableBytes)
        {
            terminal.Out.WriteLine($"a worker of the largest trial needs {memory.Description}");
        }

        var least = WorkerCount.FindLeast(complete.Resources);
        var most = DeviceAssignment.CountMostWorkers(complete);
        var growth = most > least ? $", and up to {most} if devices are free" : "";
        terminal.Out.WriteLine(
            $"{complete.Name} is valid: {DescribeSearch(complete)}, {CountText.Format(least, "worker")} each{growth}"
        );
        return ExitCode.Ok;
    }

    private static SweepFile Probe(SweepFile file) =>
        file.Errors.Count > 0 ? file : file.With(TrainingHalf.Of(file.Spec).Probe(file.BeginCheck()));

    /// <returns>The file, with an error if a network has too many weights, and the memory of its largest trial. Null if that is unknown.</returns>
    private static (SweepFile File, MemoryNeed? Memory) EstimateMemory(SweepFile file)
    {
        try
        {
            return (
                file,
                file.Errors.Count == 0 ? TrainingHalf.Of(file.Spec).EstimateLargest(file.Resolved.Complete) : null
            );
        }
        catch (TrainingConfigException e)
        {
            return (file.With([e.ToViolation()], []), null);
        }
    }

    /// <summary>
    /// Describes the search and the number of trials, such as "random search over tau, at most 20 trials" or "grid search over tau, 4 combinations, so 4
    /// trials".
    /// </summary>
    private static string DescribeSearch(SweepSpec complete)
    {
        var count = TrialCount.CountSearched(complete);
        var repeats = complete.Confirm ? $", and then {TrialCount.Repeats} with new seeds" : "";
        var trials = CountText.Format(count, "trial") + repeats;
        if (complete.Parameters.Count == 0)
        {
            return trials;
        }

        var names = complete.Parameters.Keys.Select(path => ArgumentValue.ShortenPath(path, complete.Parameters.Keys));
        var search = $"{complete.Method} search over {string.Join(", ", names.Order())}";
        return TrialCount.CountDifferent(complete) == count
            ? $"{search}, {CountText.Format(count, "combination")}, so {trials}"
            : $"{search}, at most {trials}";
    }

    private static object ToJson(Finding finding) =>
        new
        {
            finding.Place.Line,
            finding.Place.Column,
            finding.Field,
            message = finding.Description,
        };
}
