"""Checks the cluster with the addresses NETWORK.*, which `cloud` has applied to the mock of AWS.

Writes the user data of each instance to a file that is named by its address.
"""

import ast
import base64
import json
import sys
from pathlib import Path

import boto3  # type: ignore
from moto.iam.access_control import IAMPolicy  # type: ignore[import-not-found, unused-ignore]

network, admin, role_prefix = sys.argv[1:]
ec2, iam = boto3.client("ec2"), boto3.client("iam")
[vpc] = [v["VpcId"] for v in ec2.describe_vpcs()["Vpcs"] if v["CidrBlock"].startswith(network)]
own = [{"Name": "vpc-id", "Values": [vpc]}]

groups = ec2.describe_security_groups(Filters=own)["SecurityGroups"]
[group] = [one for one in groups if one["GroupName"] != "default"]
KEYS = {"IpRanges": "CidrIp", "Ipv6Ranges": "CidrIpv6", "UserIdGroupPairs": "GroupId"}
opened = {
    (rule["IpProtocol"], rule.get("FromPort", -1), rule.get("ToPort", -1), source[key])
    for rule in group["IpPermissions"]
    for kind, key in KEYS.items()
    for source in rule[kind]
}
assert opened == {("tcp", 22, 22, admin), ("-1", -1, -1, group["GroupId"])}, opened

# The mock's server ignores the resources in policies for parameters, but its evaluator does not.
ALL = {(verb, name) for verb in ("Get", "Put") for name in ("agent", "master", "founded")}
for kind, wanted in ("master", ALL), ("agent", {("Get", "agent")}):
    names = [role["RoleName"] for role in iam.list_roles()["Roles"]]
    [role] = [name for name in names if name.lower().startswith(f"{role_prefix}-{kind}")]
    [name] = iam.list_role_policies(RoleName=role)["PolicyNames"]
    document = iam.get_role_policy(RoleName=role, PolicyName=name)["PolicyDocument"]
    if isinstance(document, str):  # The mock of CloudFormation stores it in Python's syntax.
        document = ast.literal_eval(document)
    check = IAMPolicy(json.dumps(document)).is_action_permitted
    arn = f"arn:aws:ssm:us-east-1:123456789012:parameter/tepui/{vpc}/"
    may = {(v, n) for v, n in ALL if check(f"ssm:{v}Parameter", arn + n).name == "PERMITTED"}
    assert may == wanted, (kind, may)

templates = [
    ec2.describe_launch_template_versions(LaunchTemplateId=one["LaunchTemplateId"])
    for one in ec2.describe_launch_templates()["LaunchTemplates"]
]
data = [one["LaunchTemplateVersions"][0]["LaunchTemplateData"] for one in templates]
[template] = [one for one in data if one["SecurityGroupIds"] == [group["GroupId"]]]
assert template["MetadataOptions"]["HttpTokens"] == "required"
[disk] = template["BlockDeviceMappings"]
assert disk["Ebs"].get("DeleteOnTermination") is False, disk
# The mock of CloudFormation creates no scaling policies.
if role_prefix == "tofu":
    [policy] = boto3.client("autoscaling").describe_policies()["ScalingPolicies"]
    assert policy["TargetTrackingConfiguration"].get("DisableScaleIn"), policy
for reservation in ec2.describe_instances(Filters=own)["Reservations"]:
    for host in reservation["Instances"]:
        found = ec2.describe_instance_attribute(InstanceId=host["InstanceId"], Attribute="userData")
        # The mock of CloudFormation does not apply a launch template to a single instance.
        encoded = found.get("UserData", {}).get("Value") or template["UserData"]
        Path(host["PrivateIpAddress"]).write_bytes(base64.b64decode(encoded))
