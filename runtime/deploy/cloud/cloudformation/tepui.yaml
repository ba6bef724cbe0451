AWSTemplateFormatVersion: "2010-09-09"
Description: Tepui with three masters in three zones, and a group of agents, in a dedicated VPC.

Parameters:
  PackageUrl: {Type: String, AllowedPattern: 'https?://[\w.~:/%+-]+', Description: The public URL of the .deb.}
  PackageSha256: {Type: String, AllowedPattern: "[0-9a-f]{64}"}
  AdminCidr: {Type: String, AllowedPattern: "[0-9.]+/(1[6-9]|2[0-9]|3[0-2])",
    Description: The network that may connect to the hosts by SSH. It must be /16 or smaller.}
  KeyName: {Type: "AWS::EC2::KeyPair::KeyName"}
  MasterImage: {Type: "AWS::EC2::Image::Id", Description: Debian 12 or later for amd64. Do not change it later.}
  AgentImage: {Type: "AWS::EC2::Image::Id", Description: Initially the same as MasterImage.}
  RootDevice: {Type: String, Default: /dev/xvda, Description: For Ubuntu it is /dev/sda1.}
  InstanceType: {Type: String, Default: m6i.large}
  DiskGb: {Type: Number, Default: 100}
  AgentsMin: {Type: Number, Default: 2}
  AgentsMax: {Type: Number, Default: 10}
  Network: {Type: String, Default: "10.77", Description: The first two octets of all addresses.}

Resources:
  Vpc: {Type: "AWS::EC2::VPC", Properties: {CidrBlock: !Sub "${Network}.0.0/16"}}
  Gateway: {Type: "AWS::EC2::InternetGateway"}
  Attachment: {Type: "AWS::EC2::VPCGatewayAttachment", Properties: {VpcId: !Ref Vpc, InternetGatewayId: !Ref Gateway}}
  Routes: {Type: "AWS::EC2::RouteTable", Properties: {VpcId: !Ref Vpc}}
  Out:
    Type: AWS::EC2::Route
    DependsOn: Attachment
    Properties: {RouteTableId: !Ref Routes, DestinationCidrBlock: 0.0.0.0/0, GatewayId: !Ref Gateway}
  # Agents use separate subnets, so that an agent cannot take the address of a lost master.
  Master1Net: {Type: "AWS::EC2::Subnet", Properties: {VpcId: !Ref Vpc, CidrBlock: !Sub "${Network}.1.0/24",
    MapPublicIpOnLaunch: true, AvailabilityZone: !Select [0, !GetAZs ""]}}
  Master1Routes: {Type: "AWS::EC2::SubnetRouteTableAssociation",
    Properties: {SubnetId: !Ref Master1Net, RouteTableId: !Ref Routes}}
  Master2Net: {Type: "AWS::EC2::Subnet", Properties: {VpcId: !Ref Vpc, CidrBlock: !Sub "${Network}.2.0/24",
    MapPublicIpOnLaunch: true, AvailabilityZone: !Select [1, !GetAZs ""]}}
  Master2Routes: {Type: "AWS::EC2::SubnetRouteTableAssociation",
    Properties: {SubnetId: !Ref Master2Net, RouteTableId: !Ref Routes}}
  Master3Net: {Type: "AWS::EC2::Subnet", Properties: {VpcId: !Ref Vpc, CidrBlock: !Sub "${Network}.3.0/24",
    MapPublicIpOnLaunch: true, AvailabilityZone: !Select [2, !GetAZs ""]}}
  Master3Routes: {Type: "AWS::EC2::SubnetRouteTableAssociation",
    Properties: {SubnetId: !Ref Master3Net, RouteTableId: !Ref Routes}}
  Agents1Net: {Type: "AWS::EC2::Subnet", Properties: {VpcId: !Ref Vpc, CidrBlock: !Sub "${Network}.64.0/18",
    MapPublicIpOnLaunch: true, AvailabilityZone: !Select [0, !GetAZs ""]}}
  Agents1Routes: {Type: "AWS::EC2::SubnetRouteTableAssociation",
    Properties: {SubnetId: !Ref Agents1Net, RouteTableId: !Ref Routes}}
  Agents2Net: {Type: "AWS::EC2::Subnet", Properties: {VpcId: !Ref Vpc, CidrBlock: !Sub "${Network}.128.0/18",
    MapPublicIpOnLaunch: true, AvailabilityZone: !Select [1, !GetAZs ""]}}
  Agents2Routes: {Type: "AWS::EC2::SubnetRouteTableAssociation",
    Properties: {SubnetId: !Ref Agents2Net, RouteTableId: !Ref Routes}}
  Agents3Net: {Type: "AWS::EC2::Subnet", Properties: {VpcId: !Ref Vpc, CidrBlock: !Sub "${Network}.192.0/18",
    MapPublicIpOnLaunch: true, AvailabilityZone: !Select [2, !GetAZs ""]}}
  Agents3Routes: {Type: "AWS::EC2::SubnetRouteTableAssociation",
    Properties: {SubnetId: !Ref Agents3Net, RouteTableId: !Ref Routes}}

  Hosts: {Type: "AWS::EC2::SecurityGroup", Properties: {VpcId: !Ref Vpc, GroupDescription: Hosts of Tepui}}
  Ssh: {Type: "AWS::EC2::SecurityGroupIngress",
    Properties: {GroupId: !Ref Hosts, CidrIp: !Ref AdminCidr, IpProtocol: tcp, FromPort: 22, ToPort: 22}}
  Cluster: {Type: "AWS::EC2::SecurityGroupIngress",
    Properties: {GroupId: !Ref Hosts, SourceSecurityGroupId: !Ref Hosts, IpProtocol: "-1"}}

  MasterRole:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement: [{Effect: Allow, Action: "sts:AssumeRole", Principal: {Service: ec2.amazonaws.com}}]
      Policies:
        - PolicyName: tokens
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - Effect: Allow
                Action: ["ssm:GetParameter", "ssm:PutParameter"]
                Resource: !Sub arn:${AWS::Partition}:ssm:${AWS::Region}:${AWS::AccountId}:parameter/tepui/${Vpc}/*
  MasterProfile: {Type: "AWS::IAM::InstanceProfile", Properties: {Roles: [!Ref MasterRole]}}
  AgentRole:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement: [{Effect: Allow, Action: "sts:AssumeRole", Principal: {Service: ec2.amazonaws.com}}]
      Policies:
        - PolicyName: tokens
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - Effect: Allow
                Action: ssm:GetParameter
                Resource: !Sub arn:${AWS::Partition}:ssm:${AWS::Region}:${AWS::AccountId}:parameter/tepui/${Vpc}/agent
              # The standard policy for Session Manager, if attached, would allow reading all
              # parameters.
              - Effect: Deny
                Action: ssm:*
                Resource: !Sub arn:${AWS::Partition}:ssm:${AWS::Region}:${AWS::AccountId}:parameter/tepui/${Vpc}/master
  AgentProfile: {Type: "AWS::IAM::InstanceProfile", Properties: {Roles: [!Ref AgentRole]}}

  Host:
    Type: AWS::EC2::LaunchTemplate
    Properties:
      LaunchTemplateData:
        ImageId: !Ref AgentImage
        InstanceType: !Ref InstanceType
        KeyName: !Ref KeyName
        SecurityGroupIds: [!Ref Hosts]
        IamInstanceProfile: {Name: !Ref AgentProfile}
        MetadataOptions: {HttpTokens: required}
        # The group also ends instances to balance its zones, and after a failed health check.
        BlockDeviceMappings: [{DeviceName: !Ref RootDevice,
          Ebs: {VolumeSize: !Ref DiskGb, Encrypted: true, DeleteOnTermination: false}}]
        UserData:
          # A copy of cloud-init/user-data.yaml. `lint` checks that the two are identical.
          Fn::Base64: !Sub
            - |
              #cloud-config
              # For Debian and Ubuntu. Fill in the five placeholders; leave the store or the token empty.
              write_files:
                - path: /etc/tepui/cloud.env
                  permissions: "0600"
                  content: |
                    TEPUI_CLOUD_MASTERS=${masters}
                    TEPUI_CLOUD_STORE=${store}
                    TEPUI_CLOUD_TOKEN=${token}
                # Unlike runcmd, this runs again at the next boot if it was interrupted.
                - path: /var/lib/cloud/scripts/per-boot/tepui
                  permissions: "0755"
                  content: |
                    #!/bin/sh -e
                    [ ! -e /var/lib/tepui/node/node.toml ] || exit 0
                    export DEBIAN_FRONTEND=noninteractive
                    deb=/var/cache/tepui.deb tries=0
                    case '${store}' in aws:*) sdk=python3-boto3 ;; esac
                    # Tepui comes last, so that it is installed only if the rest is.
                    until dpkg -s tepui 2>/dev/null | grep -q 'ok installed'; do
                      [ $((tries += 1)) -le 30 ] || { echo 'cannot install Tepui; reboot to try again'; exit 1; }
                      curl -fsSL --max-time 600 -o $deb '${package_url}' &&
                        echo "${package_sha256}  $deb" | sha256sum --check && dpkg --configure -a &&
                        apt-get update && apt-get install -y iptables $sdk && apt-get install -y $deb || sleep 10
                    done
                    systemctl enable --now --no-block tepui-cloud.service
            - masters: !Sub ${Network}.1.10,${Network}.2.10,${Network}.3.10
              store: !Sub aws:${AWS::Region}:/tepui/${Vpc}/
              token: ""
              package_url: !Ref PackageUrl
              package_sha256: !Ref PackageSha256

  # Masters pin the launch template's first version, because a new version would replace all at
  # once.
  Master1:
    Type: AWS::EC2::Instance
    DependsOn: [Out, Master1Routes]
    Properties: {SubnetId: !Ref Master1Net, PrivateIpAddress: !Sub "${Network}.1.10",
      ImageId: !Ref MasterImage, IamInstanceProfile: !Ref MasterProfile,
      LaunchTemplate: {LaunchTemplateId: !Ref Host, Version: "1"}}
  Master2:
    Type: AWS::EC2::Instance
    DependsOn: [Out, Master2Routes]
    Properties: {SubnetId: !Ref Master2Net, PrivateIpAddress: !Sub "${Network}.2.10",
      ImageId: !Ref MasterImage, IamInstanceProfile: !Ref MasterProfile,
      LaunchTemplate: {LaunchTemplateId: !Ref Host, Version: "1"}}
  Master3:
    Type: AWS::EC2::Instance
    DependsOn: [Out, Master3Routes]
    Properties: {SubnetId: !Ref Master3Net, PrivateIpAddress: !Sub "${Network}.3.10",
      ImageId: !Ref MasterImage, IamInstanceProfile: !Ref MasterProfile,
      LaunchTemplate: {LaunchTemplateId: !Ref Host, Version: "1"}}

  Agents:
    Type: AWS::AutoScaling::AutoScalingGroup
    DependsOn: [Out, Agents1Routes, Agents2Routes, Agents3Routes]
    Properties:
      MinSize: !Ref AgentsMin
      MaxSize: !Ref AgentsMax
      VPCZoneIdentifier: [!Ref Agents1Net, !Ref Agents2Net, !Ref Agents3Net]
      LaunchTemplate: {LaunchTemplateId: !Ref Host, Version: !GetAtt Host.LatestVersionNumber}
  Scaling:
    Type: AWS::AutoScaling::ScalingPolicy
    Properties:
      AutoScalingGroupName: !Ref Agents
      PolicyType: TargetTrackingScaling
      TargetTrackingConfiguration:
        TargetValue: 60
        DisableScaleIn: true # An idle host can still have persistent volumes.
        PredefinedMetricSpecification: {PredefinedMetricType: ASGAverageCPUUtilization}

Outputs:
  SshAddress: {Value: !GetAtt Master1.PublicIp}
  SecurityGroup: {Value: !Ref Hosts}
