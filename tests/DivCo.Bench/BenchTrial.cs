using DivCo.Api.V1;
using DivCo.Cli.Output;
using DivCo.Cluster.Sweeps;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Data;
using DivCo.Tasks.Torch;
using DivCo.Workers;
using Google.Protobuf;

namespace DivCo.Bench;

/// <summary>The first trial of a sweep, with the same parameters as on a cluster.</summary>
internal sealed record BenchTrial(TrialSpec Spec, TrainingConfig Config, Dataset Dataset)
{
    /// <summary>Returns the first device of a choice such as <c>cuda:0,1</c>.</summary>
    /// <exception cref="CommandException">The device doesn't exist, or can't be used.</exception>
    public static ComputeDevice PlaceOn(DeviceChoice choice)
    {
        var (devices, _, error) = TrainingHalf.BuiltIn.FindDevices(choice);
        return error is null
            ? LibtorchDevice.Open(devices[0].Gpu).Compute
            : throw new CommandException(ExitCode.Usage, $"--devices {choice}: {error}");
    }

    /// <param name="path">A file that <see cref="BenchSpec.Write"/> wrote.</param>
    /// <exception cref="CommandException">The file doesn't contain a spec, or its data set can't be opened.</exception>
    public static BenchTrial Open(string path)
    {
        try
        {
            return Create(JsonParser.Default.Parse<SweepSpec>(File.ReadAllText(path)));
        }
        catch (Exception e) when (e is InvalidProtocolBufferException or InvalidJsonException)
        {
            throw new CommandException(ExitCode.Failed, $"{path} doesn't contain a sweep's spec: {e.Message}");
        }
    }

    /// <exception cref="CommandException">The data set can't be opened, or the trial can't train on it.</exception>
    public static BenchTrial Create(SweepSpec spec)
    {
        try
        {
            var complete = ResolvedSpec.Of(spec).Complete;
            var trial = SweepPlan.Resolve(
                complete,
                TrialSearch.DrawNext(SweepPlan.Create(complete, DateTimeOffset.UnixEpoch))!
            );
            var config = TrainingConfig.Parse(trial).LocateFiles(file => file);
            return new BenchTrial(
                trial,
                config,
                DatasetCatalog.Open(config, Split.Train, Environment.GetEnvironmentVariable(KnownDataset.RootVariable))
            );
        }
        catch (Exception e) when (e is DatasetException or TrainingConfigException)
        {
            throw new CommandException(ExitCode.Failed, e.Message);
        }
    }
}
