using System.Globalization;
using DivCo.Cluster.Options;
using DivCo.Formats;

namespace DivCo.Cluster.Devices;

/// <summary>The named groups of servers, with the most devices that each can have. All workers of a trial are in one group.</summary>
internal sealed class WorkerGroups
{
    private readonly OrderedDictionary<string, int> _sizes = [];
    private readonly ILookup<string, Device> _devices;
    private readonly Dictionary<DeviceRequest, List<string>> _candidates = [];

    /// <param name="declaredSizes">A valid value of <c>--group-sizes</c>. Null if the groups only have their present devices.</param>
    public WorkerGroups(IEnumerable<Device> devices, string? declaredSizes)
    {
        foreach (var entry in declaredSizes?.Split(',', StringSplitOptions.RemoveEmptyEntries) ?? [])
        {
            var sides = entry.Split('=');
            _sizes[sides[0]] = int.Parse(sides[1], CultureInfo.InvariantCulture);
        }

        _devices = devices.ToLookup(device => device.Group);
        foreach (var group in _devices.OrderBy(group => group.Key, StringComparer.Ordinal))
        {
            _sizes[group.Key] = Math.Max(_sizes.GetValueOrDefault(group.Key), group.Count());
        }
    }

    /// <summary>Returns a warning for each unknown group of a request, and one if none of its groups is large enough.</summary>
    public IEnumerable<string> ListWarnings(DeviceRequest request)
    {
        var sizes = _sizes.Select(group => $"group {group.Key} has at most {CountText.Format(group.Value, "device")}");
        var supply = string.Join(", ", sizes.DefaultIfEmpty("the cluster has no devices"));
        foreach (var unknown in request.Groups.Names.Except(_sizes.Keys))
        {
            yield return $"resources.groups: no server is in a group '{unknown}'; {supply}";
        }

        if (!ListLargeEnough(request).Any())
        {
            yield return $"resources.workers: each trial waits until one of its groups has {request.DescribeMinimum()}, but {supply}; "
                + "ask for fewer workers or another group, or start more servers";
        }
    }

    /// <summary>
    /// Returns the devices that each group needs for its running and waiting trials. A waiting trial counts for the first of its groups that
    /// can still grow enough, even if it has no servers now. It counts for none if more servers wouldn't let it start.
    /// </summary>
    public Dictionary<string, int> CountDemand(IEnumerable<Assignment> assignments, IEnumerable<Quota> quotas)
    {
        var demand = _sizes.Keys.ToDictionary(group => group, _ => 0);
        var ledger = new QuotaLedger(quotas, holders: []);
        foreach (var trial in assignments.OrderBy(trial => trial.Group is null))
        {
            var request = trial.Request;
            var workers = Math.Max(trial.Held.Count + trial.Added.Count, request.Min);
            if ((trial.Group ?? Choose(trial)) is { } group)
            {
                demand[group] += workers * request.Threads;
                ledger.Grant(request, workers);
            }
        }

        return demand;

        string? Choose(Assignment waiting)
        {
            var request = waiting.Request;
            if (waiting.Wait?.Cause == WaitCause.Limit || ledger.FindFull(request, request.Min) is not null)
            {
                return null;
            }

            var groups = ListCandidates(request.ToKind());
            return groups.Find(group => demand[group] + request.LeastDevices <= _sizes[group])
                ?? groups.FirstOrDefault();
        }
    }

    private IEnumerable<string> ListLargeEnough(DeviceRequest request)
    {
        IEnumerable<string> allowed = request.Groups.Names is [] ? _sizes.Keys : request.Groups.Names;
        return allowed.Where(group => _sizes.GetValueOrDefault(group) >= request.LeastDevices);
    }

    /// <summary>Leaves out the groups whose present servers show that further ones wouldn't suit the trial.</summary>
    private List<string> ListCandidates(DeviceRequest kind)
    {
        if (!_candidates.TryGetValue(kind, out var groups))
        {
            groups =
            [
                .. ListLargeEnough(kind).Where(group => !_devices.Contains(group) || _devices[group].Any(MaySuit)),
            ];
            _candidates[kind] = groups;
        }

        return groups;

        bool MaySuit(Device device) =>
            device.Fits(kind.Threads)
            && !kind.Needs.IsUnfit(device)
            && (device.IsUntested || kind.Accepts(device.GetClass(kind.Runtime)));
    }
}

/// <summary>The devices that can train one trial together.</summary>
internal readonly record struct Partition(string Group, string HardwareClass);
