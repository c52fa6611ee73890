using DivCo.Cluster.Devices;

namespace DivCo.Cluster.Trials;

/// <summary>A command from the trial to one worker. It may arrive late, twice or never.</summary>
/// <param name="Member">The device that the command is for. If the device's silo has restarted since, the worker refuses the command.</param>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public closed record QuorumCommand(Device Member, uint Epoch);
