using DivCo.Cluster.Options;

namespace DivCo.Cluster.Devices;

/// <summary>The use of the limits of devices during one call of <see cref="Scheduler.Assign"/>. It must see the trials in the queue's order.</summary>
internal sealed class QuotaLedger
{
    private readonly ILookup<string, Account> _accounts;

    public QuotaLedger(IEnumerable<Quota> quotas, IEnumerable<Contender> holders)
    {
        var members =
            from quota in quotas
            where quota.MaxDevices is not null
            let account = new Account(quota)
            from user in quota.Users.Names
            select (user, account);
        _accounts = members.ToLookup(member => member.user, member => member.account);
        foreach (var holder in holders)
        {
            foreach (var account in _accounts[holder.Request.Owner])
            {
                account.AddHolder(holder);
            }
        }
    }

    /// <summary>Moves on to the next trial. Returns the quota that has no room for its fewest workers, or null.</summary>
    public Quota? Admit(Contender trial)
    {
        var accounts = _accounts[trial.Request.Owner];
        foreach (var account in accounts)
        {
            account.Pass(trial);
        }

        return FindFull(trial.Request, trial.Request.Min)
            ?? accounts.FirstOrDefault(account => !account.AdmitsNow(trial))?.Quota;
    }

    /// <summary>Returns true if all quotas have room for a range's next size, beside the trials further behind that can't pause yet.</summary>
    public bool AdmitsGrowth(Claim claim) =>
        _accounts[claim.Trial.Request.Owner].All(account => account.AdmitsGrowth(claim));

    /// <summary>Returns the quota that has no room for so many further workers. Null if all have.</summary>
    public Quota? FindFull(DeviceRequest request, int workers) =>
        _accounts[request.Owner]
            .FirstOrDefault(account => account.Granted + (workers * request.Threads) > account.Quota.MaxDevices)
            ?.Quota;

    public void Grant(DeviceRequest request, int workers)
    {
        foreach (var account in _accounts[request.Owner])
        {
            account.Granted += workers * request.Threads;
        }
    }

    /// <summary>Counts new workers as leased. If other trials must first give devices back, returns that quota instead.</summary>
    public Quota? TryLease(DeviceRequest request, int workers)
    {
        var accounts = _accounts[request.Owner].ToList();
        var devices = workers * request.Threads;
        if (accounts.Find(account => account.Leased + devices > account.Quota.MaxDevices) is { } full)
        {
            return full.Quota;
        }

        accounts.ForEach(account => account.Leased += devices);
        return null;
    }

    private sealed class Account(Quota quota)
    {
        /// <summary>The running trials behind the present one.</summary>
        private readonly HashSet<Contender> _behind = [];

        private int _devicesBehind;

        /// <summary>The priority of the first waiting trial, for which running ones would pause.</summary>
        private int? _waitingPriority;

        /// <summary>True if a trial waits for others to pause. If later ones started meanwhile, it could wait for ever.</summary>
        private bool _isReserved;

        public Quota Quota => quota;

        /// <summary>The number of devices that the trials should have.</summary>
        public int Granted { get; set; }

        /// <summary>The number of devices that the trials have.</summary>
        public int Leased { get; set; }

        public void AddHolder(Contender holder)
        {
            _behind.Add(holder);
            _devicesBehind += holder.Request.LeastDevices;
            Leased += holder.Held.Count(seat => !seat.IsStranded) * holder.Request.Threads;
        }

        public void Pass(Contender trial) => _devicesBehind -= _behind.Remove(trial) ? trial.Request.LeastDevices : 0;

        /// <summary>Returns false if the room belongs to trials further behind, because they can't pause yet.</summary>
        public bool AdmitsNow(Contender trial)
        {
            if (trial.HasLease)
            {
                return !CanPause(trial) || LeavesRoom(trial.Request.LeastDevices);
            }

            _waitingPriority ??= trial.Request.Priority;
            _isReserved = _isReserved || !LeavesRoom(trial.Request.LeastDevices);
            return !_isReserved;
        }

        public bool AdmitsGrowth(Claim claim)
        {
            _waitingPriority ??= claim.Trial.IsRunning(claim) ? null : claim.Trial.Request.Priority;
            return LeavesRoom(claim.Devices);
        }

        private bool LeavesRoom(int devices)
        {
            var left = quota.MaxDevices - Granted - devices;
            return _devicesBehind <= left
                || _behind.Where(holder => !CanPause(holder)).Sum(holder => holder.Request.LeastDevices) <= left;
        }

        private bool CanPause(Contender holder) =>
            holder.GetPauseCost(_waitingPriority ?? int.MaxValue).Price <= Price.Pause;
    }
}
