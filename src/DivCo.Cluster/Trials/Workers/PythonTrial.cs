using DivCo.Cluster.Devices;
using DivCo.Cluster.Options;
using DivCo.Collectives;
using DivCo.Protocol;
using DivCo.Training;
using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Python;

namespace DivCo.Cluster.Trials;

/// <summary>A trial with the user's own step. It computes in a child Python, so a crash or a hang only costs a new child.</summary>
internal sealed class PythonTrial(
    WorkerTicket ticket,
    LocalDevice owner,
    ServerOptions options,
    TrialLogWriter trialLog,
    ExchangeHub hub,
    IGrainFactory grains,
    TimeProvider time,
    ILogger<PythonTrial> log
) : DeviceTrial<PythonReplica>(ticket, owner, options, hub, grains, time, log)
{
    private const int MostLoaders = 8;

    /// <summary>Kills the present child. It has no timer, so it needn't be disposed.</summary>
    private volatile CancellationTokenSource _kill = new();

    /// <summary>Describes the hang for which the present child was killed. Null if it wasn't.</summary>
    private volatile string? _hang;

    public override bool TryEndHang(TimeSpan limit)
    {
        if (_hang is not null)
        {
            return false;
        }

        _hang = $"the step's Python on {Owner.Device.Id} hung: it made no progress for {limit.TotalSeconds:0} s";
        _ = _kill.CancelAsync();
        return true;
    }

    protected override PythonReplica CreateReplica(TrainingConfig config, Dataset? dataset, CancellationToken cancel)
    {
        if (Options.FindCodeRefusal(Ticket.Trial.Step) is { } refusal)
        {
            throw new TrainingConfigException($"trial.step: {refusal}");
        }

        _kill = new();
        _hang = null;
        var host = new StepHost(Owner.StepHardwareClass)
        {
            Gpu = Owner.Gpu?.Id,
            Loaders = Resources.HasLoaders ? Resources.Loaders : CountLoaders(),
            Printed = line => trialLog.WriteOutput(TrialId.Parse(Ticket.TrialId), line),
            Kill = _kill.Token,
        };
        return new PythonReplica(config, dataset, host, cancel);
    }

    protected override (QuorumExit Exit, string Reason) ClassifyFault(Exception failure)
    {
        if (_hang is { } hang)
        {
            ReportFault(new(Owner.Device, Assignment!.Epoch, DeviceFaultKind.Hang, hang));
            return (QuorumExit.Failed, hang);
        }

        switch (failure)
        {
            case StepException { Fault: StepFault.Refused }:
                return (QuorumExit.Refused, failure.Message);
            case StepException { Fault: StepFault.Shortage }:
                Deliver(Grain.ReportShortage(Assignment!.Epoch, failure.Message));
                break;
            case not StepException:
                Log.LogError(failure, "{Trial} failed", Ticket.TrialId);
                break;
        }

        return (QuorumExit.Failed, failure.Message);
    }

    /// <summary>Returns the default of <c>resources.loaders</c>. A GPU gets its share of the cores, and a CPU thread needs little data.</summary>
    private int CountLoaders() =>
        Owner.Gpu is null ? 1 : Math.Clamp((Environment.ProcessorCount / Options.Devices.Count) - 1, 1, MostLoaders);
}
