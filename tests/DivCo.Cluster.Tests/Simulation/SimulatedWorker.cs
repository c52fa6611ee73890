using DivCo.Cluster.Devices;
using DivCo.Cluster.Trials;

namespace DivCo.Cluster.Tests.Simulation;

/// <summary>
/// A simulated device that follows the product's quorum protocol, by which several workers
/// train one trial together. Instead of weights, it stores the history of all updates.
/// </summary>
internal sealed class SimulatedWorker(int node, int index)
{
    public const string FirstClass = "old",
        SecondClass = "new";

    private readonly Dictionary<int, uint> _promises = [];
    private DateTimeOffset _contactedAt;
    private int _life;

    public Device Device { get; private set; } = NewDevice(node, index, 0, FirstClass);

    public int Node => node;

    /// <summary>Index of the trial that uses the device, and the trial's ticket. Null if no trial uses the device.</summary>
    public (int Index, WorkerTicket Ticket)? Trial { get; private set; }

    public QuorumParticipant Participant { get; private set; } = new($"{(char)('a' + node)}/cpu{index}", "0");

    /// <summary>Last committed update that the device's weights include. Null if the device has no weights.</summary>
    public QuorumCommit? Holds { get; set; }

    /// <summary>History of all updates, used in place of weights.</summary>
    public ulong Weights { get; set; }

    /// <summary>The <see cref="SimulatedDisk.Images"/> on which the weights were trained.</summary>
    public object? Images { get; set; }

    /// <summary>True if the weights come from another hardware class.</summary>
    public bool IsInexact { get; set; }

    /// <summary>Number of consecutive ticks in which other members of the quorum have been missing.</summary>
    public int Alone { get; set; }

    public bool StopRequested { get; private set; }

    /// <summary>True if the worker's server is shutting down in order.</summary>
    public bool IsLeaving { get; set; }

    public void Die()
    {
        IsLeaving = false;
        _life++;
        Device = NewDevice(node, index, _life, Device.HardwareClass);
        Trial = null;
        Holds = null;
        Alone = 0;
        _promises.Clear();
        Participant = new QuorumParticipant(Device.Id, Device.Incarnation);
    }

    /// <summary>Gives a dead device the hardware class with which it comes back.</summary>
    public void Replace(string hardwareClass) => Device = NewDevice(node, index, _life, hardwareClass);

    /// <summary>Handles a trial's command and returns the worker's report. Null if another trial has a newer lease on the device.</summary>
    public QuorumReport? Report(int trial, WorkerTicket ticket, QuorumCommand? command, DateTimeOffset now)
    {
        if (Trial is { } present && !present.Ticket.HasSameWork(ticket))
        {
            if (!WorkerTicket.MustYield(present.Ticket.LeaseToken, ticket.LeaseToken, now - _contactedAt))
            {
                return null;
            }

            Dismiss(present.Index);
        }

        if (Trial is null)
        {
            Trial = (trial, ticket);
            Holds = null;
            Participant = new QuorumParticipant(Device.Id, Device.Incarnation)
            {
                Promised = _promises.GetValueOrDefault(trial),
            };
        }

        _contactedAt = now;
        if (command is not null)
        {
            var step = Participant.Handle(command);
            Participant = step.State;
            _promises[trial] = Participant.Promised;
            StopRequested = step.Action == QuorumAction.Stop || (StopRequested && step.Action != QuorumAction.Train);
            Alone = step.Action == QuorumAction.Train ? 0 : Alone;
        }

        return Participant.Report with
        {
            Leaving = IsLeaving,
            Updates = Holds?.Updates ?? 0,
            Room = Participant.Phase == QuorumMemberPhase.Running ? 8 : null,
        };
    }

    public void Dismiss(int trial)
    {
        if (Trial?.Index == trial)
        {
            Trial = null;
            Holds = null;
            Participant = new QuorumParticipant(Device.Id, Device.Incarnation);
        }
    }

    /// <summary>Replaces the weights, either with weights from another worker or with the result of an update.</summary>
    public void Hold(uint epoch, long updates, ulong weights)
    {
        Holds = new QuorumCommit(epoch, updates, $"{weights}");
        Weights = weights;
    }

    public void Leave(QuorumExit how, string reason, string? lostPeer = null) =>
        Participant = Participant.AfterExit(how, Holds, reason, lostPeer);

    private static Device NewDevice(int node, int index, int life, string hardwareClass) =>
        new(
            $"{(char)('a' + node)}/cpu{index}",
            $"{(char)('a' + node)}",
            hardwareClass,
            new Uri("http://127.0.0.1:1"),
            $"{life}"
        );
}
