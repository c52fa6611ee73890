using DivCo.Children;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Loops;

/// <summary>The rehearsals of a loop's next step, which show that a checkpoint of its current state resumes exactly.</summary>
/// <param name="isAudited">False for an inexact loop, and for a replay: an audit would raise the step's error before it is recorded.</param>
internal sealed class StateAudits(PythonStep python, StateTensors tensors, TrainingConfig config, bool isAudited)
{
    /// <summary>Null unless the current state has passed an audit.</summary>
    private StateProof? _proof;

    /// <summary>True if a stop doesn't wait for the proof of the current state.</summary>
    private bool _skipsProof;

    /// <summary>The numbers of the next step, if an audit has trained it already. The child is then ahead, and only the files have the current state.</summary>
    public ChildRecord? Ahead { get; private set; }

    /// <summary>True if an audit has shown that the state depends on more than checkpoints hold.</summary>
    public bool HasFailedAudit { get; private set; }

    public bool IsAudited => isAudited;

    /// <summary>True if the state is that after the last step.</summary>
    public bool IsLast => Step >= config.Steps;

    private bool IsSharded => config.DataShards > 1;

    private ShardGroup Group => python.Group;

    private int Step => Group.Step;

    /// <summary>Checks that a new child would compute the same bits from this state. Call it between two steps.</summary>
    /// <param name="mayTrain">See <see cref="ChecksRole.Audit.MayTrain"/>. If the child does, <see cref="PythonState.TryCommitAhead"/> counts that step.</param>
    /// <param name="stops">Returns true if the run stops, so that the children skip their second rehearsal. Null to finish the audit anyway.</param>
    /// <exception cref="ChildException">It wouldn't. The message names the cause, and the state is the same as before.</exception>
    public void Audit(bool mayTrain, CancellationToken abort, Func<bool>? stops = null)
    {
        if (!isAudited || _proof is not null)
        {
            return;
        }

        using var loan = python.Borrow(abort);
        if (IsLast)
        {
            // There is no next step. The last one has had an audit instead.
            _proof = Prove(isLast: true);
            return;
        }

        using var span = new StepSpan(Step, Step + 1, config.DataShards)
        {
            WantsEnd = stops ?? (() => false),
            Reached = _ => { },
        };
        var results = Rehearse(_ => new ChecksRole.Audit(Step, mayTrain, span.Handle), span);
        python.Note(results.Select(result => result.Carried).MaxBy(carried => carried?.Names.Count));

        if (Array.FindIndex(results, result => result.Failure is not null) is >= 0 and var failed)
        {
            HasFailedAudit = true;
            tensors.Assemble();
            var reason = KnownSecrets.Read().Blank(results[failed].Failure!);
            var refusal = new ChildException(ChildFault.Refused, ChildException.Shorten(reason))
            {
                IsFailedAudit = true,
            };
            throw IsSharded ? refusal.InShard(failed) : refusal;
        }

        _proof = StateProof.Combine([
            .. results.Select(result =>
                result.Proof ?? throw python.Child.Reject("its audit has neither a proof nor a failure")
            ),
        ]);
        var records = results.Select(result => result.Record).OfType<ChildRecord>().ToList();
        if (records.Count == 0)
        {
            return;
        }

        if (!mayTrain || records.Count < results.Length)
        {
            throw python.Child.Reject("its audit has trained a step that wasn't due in all shards");
        }

        Ahead = ChildRecord.Join(records);
    }

    /// <summary>Returns the checksums of a rehearsal of the next step. After the last step, it returns that step's, and calls no step.</summary>
    /// <param name="isLast">See <see cref="PythonStepOutline.IsLast"/>. The checkpoint may come from a trial with another number of steps.</param>
    public StateProof Prove(bool isLast)
    {
        if (!isLast)
        {
            return StateProof.Combine(Rehearse(_ => new ChecksRole.Prove(Step)));
        }

        using var loan = python.Borrow(CancellationToken.None);
        return StateProof.Combine(Group.CallAll(_ => new ChecksRole.ProveTrained()));
    }

    /// <summary>Does what rank 0 couldn't do alone for a checkpoint of several shards.</summary>
    public void PrepareCheckpoint()
    {
        tensors.Assemble();
        if (Group.Seat is not null && isAudited && !_skipsProof)
        {
            _proof ??= Prove(IsLast);
        }
    }

    /// <summary>Gives the checkpoint of a stop its proof, unless that would take a whole validation.</summary>
    /// <param name="validatesNext">See <see cref="PythonState.ValidatesNext"/>.</param>
    public void ProveStop(bool validatesNext)
    {
        _skipsProof = validatesNext;
        if (isAudited && !_skipsProof)
        {
            _proof ??= Prove(IsLast);
        }
    }

    /// <summary>Returns the proof for a checkpoint of the current state. Null if there is none.</summary>
    /// <param name="proves">False to rehearse nothing, even if the state has no proof yet.</param>
    public StateProof? FindProof(bool proves)
    {
        var canProve = config.Step!.IsExact && !HasFailedAudit && !IsSharded && !_skipsProof;
        return proves && canProve ? _proof ?? Prove(IsLast) : _proof;
    }

    /// <summary>Sends each shard a request whose effects the shard undoes, and returns the answers. Call it on the device's thread.</summary>
    public T[] Rehearse<T>(Func<int, ChildRequest<T>> requestOf, StepSpan? span = null)
        where T : class
    {
        using var loan = python.Borrow(CancellationToken.None);
        if (tensors.IsSharedByShards)
        {
            return tensors.LendShared(CallAll);
        }

        if (Ahead is not null)
        {
            Ahead = null;
            tensors.Send(tensors.FetchFiles());
        }

        return tensors.LendOwn(CallAll);

        T[] CallAll() => Group.CallAll(requestOf, span: span);
    }

    /// <summary>Drops all that describes the state before a change.</summary>
    public void Forget()
    {
        _proof = null;
        _skipsProof = false;
        Ahead = null;
    }
}
