using DivCo.Cluster.Devices;
using DivCo.Cluster.Trials;

namespace DivCo.Cluster.Tests.Trials.Model;

/// <summary>
/// One simulated device. It has the product's own state machine for a worker (the participant),
/// the training state in its memory, and the thread that changes this state. Immutable.
/// </summary>
internal sealed record ModelWorker(int Index, int Incarnation, QuorumParticipant Participant)
{
    private static readonly Device[,] _devices = Devices();

    /// <summary>The training state in the device's memory, as a <see cref="History"/>. Null if the device has no state.</summary>
    public ulong? Holds { get; init; }

    public ModelThread? Thread { get; init; }

    /// <summary>
    /// Newest quorum epoch for which the worker has reported that it halted.
    /// <see cref="AnsweredCommit"/> is the last committed update in that report.
    /// </summary>
    public uint Answered { get; init; }

    public QuorumCommit? AnsweredCommit { get; init; }

    public Device Device => DeviceOf(Index, Incarnation);

    public static ModelWorker Fresh(int index, int incarnation)
    {
        var device = DeviceOf(index, incarnation);
        return new ModelWorker(index, incarnation, new QuorumParticipant(device.Id, device.Incarnation));
    }

    public static Device DeviceOf(int index, int incarnation) => _devices[index, incarnation];

    public static int IndexOf(Device device) => device.Id[0] - 'a';

    /// <summary>
    /// Updates <see cref="Answered"/> as soon as the worker has halted for a newer epoch, because the trial may read the worker's report at any time.
    /// </summary>
    public ModelWorker Noted() =>
        Participant.Phase == QuorumMemberPhase.Halted && Participant.Promised > Answered
            ? this with
            {
                Answered = Participant.Promised,
                AnsweredCommit = Participant.Commit,
            }
            : this;

    private static Device[,] Devices()
    {
        var devices = new Device[4, 8];
        for (var index = 0; index < 4; index++)
        {
            for (var incarnation = 0; incarnation < 8; incarnation++)
            {
                devices[index, incarnation] = new Device(
                    $"{(char)('a' + index)}/cpu0",
                    $"{(char)('a' + index)}",
                    "cpu",
                    new Uri("http://127.0.0.1:1"),
                    $"{incarnation}"
                );
            }
        }

        return devices;
    }
}

/// <summary>A device's thread. It either trains as a member of a quorum epoch, or receives the state of another member.</summary>
/// <param name="Members">Bit mask of the epoch's members.</param>
/// <param name="CommitEpoch">Quorum epoch of the last committed update.</param>
/// <param name="Updates">Number of committed updates. The next update has the same number, because updates are counted from 0.</param>
/// <param name="FirstHalf">First half of the received state. Null until it has arrived.</param>
internal sealed record ModelThread(
    bool Trains,
    uint Epoch,
    int Members,
    uint CommitEpoch,
    int Updates,
    ulong? FirstHalf,
    bool Cancelled
);
